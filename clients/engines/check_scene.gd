# A scene for `check`. It uses the autoload `Leaderboard`, and disturbs it as `DISTURBANCES` says.
extends Node


func _ready():
	var disturbances = OS.get_environment("DISTURBANCES").split(",")
	var board = OS.get_environment("BOARD")
	get_tree().paused = "pause" in disturbances
	if "stopped time" in disturbances:
		Engine.time_scale = 0
	if "fast time" in disturbances:
		Engine.time_scale = 1000
	if not get_tree().has_meta("player"):
		get_tree().set_meta("player", yield(Leaderboard.log_in_as_guest(), "completed"))
	var player = get_tree().get_meta("player")
	# The tree outlives the scene, so the next scene can wait for the same call.
	if not get_tree().has_meta("call"):
		var score = Leaderboard.new_score(board, player, int(OS.get_environment("SCORE")))
		# A weak reference, because the call must go on although nothing in the game holds it.
		get_tree().set_meta("call", weakref(Leaderboard.submit(score)))
		if "new scene" in disturbances:
			get_tree().call_deferred("reload_current_scene")
	print("outcome: ", yield(get_tree().get_meta("call").get_ref(), "completed"))
	for row in yield(Leaderboard.around(board, player), "completed"):
		print("%d. %s: %d" % [row.rank, row.player, row.score])
		print("metadata: ", row.get("metadata"))
	get_tree().quit()
