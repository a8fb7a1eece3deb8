# Submits a score so that it counts at most once, and shows the player's neighbours. For Godot 3.
# Make this script an autoload: a change of scene frees other nodes, and ends their calls.
#
# A port to Godot 4, which is untested, needs these changes:
#   yield(f(), "completed")                     await f()
#   yield(http, "request_completed")            await http.request_completed
#   yield(get_tree(), "idle_frame")             await get_tree().process_frame
#   pause_mode = PAUSE_MODE_PROCESS             process_mode = PROCESS_MODE_ALWAYS
#   request(url, headers, true, method, body)   request(url, headers, method, body)
#   the setting network/ssl/certificates        network/tls/certificate_bundle_override
#   OS.get_ticks_msec, percent_encode           Time.get_ticks_msec, uri_encode
#   File.new(), open                            FileAccess.open
#   to_json                                     JSON.stringify
#   validate_json, parse_json                   JSON.parse_string, which is null for invalid JSON
extends Node

const CALL_MS = 30000
const ATTEMPT_MS = 10000
const METADATA_KEY = '"metadata":'

var url = OS.get_environment("SERVICE_URL")
var token_url = OS.get_environment("TOKEN_URL")
var secret_file = "user://guest-secret"
# Why the last login has failed, or "".
var login_error = ""
var _secret = ""
var _player = ""
var _token = ""


func _ready():
	randomize()
	var board = OS.get_environment("BOARD")
	var player = OS.get_environment("PLAYER")
	if Engine.get_version_info().major == 3:
		# Godot 3.2 does not decode the UTF-8 of a variable.
		player = player.to_ascii().get_string_from_utf8()
	if player == "":
		player = yield(log_in_as_guest(), "completed")
	var outcome = "not_applied"
	if player != "":
		var score = new_score(board, player, int(OS.get_environment("SCORE")))
		outcome = yield(submit(score), "completed")
		if outcome == "unknown":
			# A game would do this later. Only the same `score` is safe, because it has the key.
			outcome = yield(submit(score), "completed")
	print("outcome: ", outcome)
	if login_error != "":
		print("login failed: ", login_error)
	else:
		for row in yield(around(board, player), "completed"):
			print("%d. %s: %d" % [row.rank, row.get("display_name", row.player), row.score])
	get_tree().quit()


# Returns the id of this device's guest, or "" if the login fails.
func log_in_as_guest():
	var file = File.new()
	if _secret == "" and file.open(secret_file, File.READ) == OK:
		_secret = file.get_as_text().strip_edges()
		file.close()
	if _secret == "":
		_secret = Crypto.new().generate_random_bytes(16).hex_encode()
		# Without a file, the guest lasts as long as the program.
		if file.open(secret_file, File.WRITE) == OK:
			file.store_string(_secret)
			file.close()
	var deadline = OS.get_ticks_msec() + CALL_MS
	var backoff = 0.1
	while true:
		var answer = yield(_log_in(), "completed")
		var wait = int(answer.headers.get("retry-after", "0")) + randf() * backoff
		var may_pass = answer.status in [0, 408, 429] or answer.status >= 500
		if _token != "" or not may_pass or OS.get_ticks_msec() + wait * 1000 > deadline:
			return _player if _token != "" else ""
		yield(_wait(wait * 1000, []), "completed")
		backoff = min(backoff * 2, 3)


func new_score(board, player, points):
	return {
		"path": "/v1/boards/%s/scores" % board.percent_encode(),
		"body": to_json({"player": player, "score": points}),
		"key": Crypto.new().generate_random_bytes(16).hex_encode(),
		"since": "",
		"in_doubt": false,
	}


# Returns "counted", "not_applied" or "unknown".
func submit(score):
	if yield(_retry(score.path, score), "completed").has("index"):
		return "counted"
	return "unknown" if score.in_doubt else "not_applied"


# Returns no rows if the player has no score, or if the read fails.
func around(board, player):
	var path = "/v1/boards/%s/players/-/around?above=2&below=2&player=%s"
	path = path % [board.percent_encode(), player.percent_encode()]
	return yield(_retry(path, null), "completed").get("rows", [])


# Returns the JSON of the last answer. `score` is null for a read.
func _retry(path, score):
	var deadline = OS.get_ticks_msec() + CALL_MS
	var backoff = 0.1
	var was_unauthorized = false
	while true:
		var answer = yield(_attempt(path, score), "completed")
		var is_final = answer.json.get("retry") == "never"
		if answer.status == 200 and answer.json.has("index" if score else "rows"):
			return answer.json
		if score and answer.is_sent:
			if not score.in_doubt and answer.headers.has("idempotency-since"):
				# The index was too old, and no attempt has counted.
				score.since = answer.headers["idempotency-since"]
				is_final = false
			elif answer.headers.get("idempotency-recorded") == "true":
				# Only a recorded refusal also settles the earlier attempts.
				score.in_doubt = false
			elif answer.json.get("outcome") != "not_applied":
				score.in_doubt = true
		# Godot 3.2 can lose an answer over TLS if the connection then closes, as it does after 401.
		if answer.status == 401 or (answer.is_sent and answer.status == 0):
			_token = ""
		if answer.status == 401:
			is_final = was_unauthorized
		was_unauthorized = answer.status == 401
		var wait = int(answer.headers.get("retry-after", "0")) + randf() * backoff
		if is_final or OS.get_ticks_msec() + wait * 1000 > deadline:
			return answer.json
		yield(_wait(wait * 1000, []), "completed")
		backoff = min(backoff * 2, 3)


func _attempt(path, score):
	var unsent = {"is_sent": false, "status": 0, "headers": {}, "json": {}}
	if _token == "":
		yield(_log_in(), "completed")
		if _token == "":
			return unsent
	var headers = ["Authorization: Bearer " + _token, "Request-Timeout: 8000ms"]
	if not score:
		return yield(_send(url + path, headers, ""), "completed")
	if score.since == "":
		var probe = yield(_send(url + "/readyz?level=stale", [], ""), "completed").headers
		if not probe.has("raft-index") or probe.get("raft-cluster") == "unconfirmed":
			return unsent
		score.since = probe["raft-index"]
	headers.append("Content-Type: application/json")
	headers.append("Idempotency-Key: " + score.key)
	headers.append("Idempotency-Since: " + score.since)
	return yield(_send(url + path, headers, score.body), "completed")


# Your game's server signs the token. If it has accounts, add the player's login to this request.
func _log_in():
	var is_guest = _secret != ""
	var headers = ["Content-Type: application/json"] if is_guest else []
	var body = to_json({"secret": _secret}) if is_guest else ""
	var answer = yield(_send(token_url, headers, body), "completed")
	_player = answer.json.get("player", "")
	_token = "" if is_guest and not _player else answer.json.get("token", "")
	login_error = ""
	if answer.status == 0:
		login_error = "no answer: check the URL and the certificate"
	elif _token == "":
		var detail = answer.json.get("detail", "The answer lacks a token or a player.")
		login_error = "status %d: %s" % [answer.status, detail]
	return answer


func _send(address, headers, body):
	var http := HTTPRequest.new()
	# A game-over screen often pauses the tree.
	http.pause_mode = PAUSE_MODE_PROCESS
	# A redirect would take the token elsewhere.
	http.max_redirects = 0
	add_child(http)
	var method = HTTPClient.METHOD_GET if body == "" else HTTPClient.METHOD_POST
	var reply = []
	_receive(http, reply)
	var has_started = http.request(address, headers, true, method, body) == OK
	yield(_wait(ATTEMPT_MS if has_started else 0, reply), "completed")
	http.queue_free()
	var answer = {"is_sent": true, "status": 0, "headers": {}, "json": {}}
	if reply.size() > 0 and reply[0] == HTTPRequest.RESULT_SUCCESS:
		answer.status = reply[1]
		for line in reply[2]:
			var colon = line.find(":")
			answer.headers[line.substr(0, colon).to_lower()] = line.substr(colon + 1).strip_edges()
		var text = _quote_metadata(reply[3].get_string_from_utf8())
		if text.begins_with("{") and validate_json(text) == "":
			answer.json = parse_json(text)
	return answer


func _receive(http, reply):
	for part in yield(http, "request_completed"):
		reply.append(part)


# Waits for `ms` of real time, or until `reply` is filled.
# Timers and `HTTPRequest.timeout` follow `Engine.time_scale`, so they never end if that is 0.
func _wait(ms, reply):
	var deadline = OS.get_ticks_msec() + ms
	# The caller can only wait for a function that yields.
	yield(get_tree(), "idle_frame")
	while reply.size() == 0 and OS.get_ticks_msec() < deadline:
		yield(get_tree(), "idle_frame")


# Other players choose their metadata, and some valid JSON crashes Godot's parser. So it stays text.
func _quote_metadata(text):
	var quoted = ""
	var end = 0
	var key = text.find(METADATA_KEY)
	while key >= 0:
		var start = key + METADATA_KEY.length()
		quoted += text.substr(end, start - end)
		end = _end_of_value(text, start)
		quoted += to_json(text.substr(start, end - start))
		key = text.find(METADATA_KEY, end)
	return quoted + text.substr(end)


func _end_of_value(text, start):
	var depth = 0
	var in_string = false
	var is_escaped = false
	for at in range(start, text.length()):
		var character = text[at]
		if in_string:
			in_string = is_escaped or character != '"'
			is_escaped = not is_escaped and character == "\\"
		elif character == '"':
			in_string = true
		elif depth == 0 and character in ",}":
			return at
		elif character in "[{":
			depth += 1
		elif character in "]}":
			depth -= 1
	return text.length()
