// Submits a score so that it counts at most once, and shows the player's neighbours.
using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.IO;
using System.Net.Http;
using System.Runtime.Serialization.Json;
using System.Security.Cryptography;
using System.Text;
using System.Threading.Tasks;

public static class Program
{
    public static void Main() => Play().GetAwaiter().GetResult();

    static async Task Play()
    {
        Func<string, string> setting = Environment.GetEnvironmentVariable;
        var client = new Leaderboard { Url = setting("SERVICE_URL"), TokenUrl = setting("TOKEN_URL") };
        var player = setting("PLAYER");
        if (string.IsNullOrEmpty(player)) player = await client.LogInAsGuest();
        var outcome = "not_applied";
        if (player != null)
        {
            var score = new Score(setting("BOARD"), player, long.Parse(setting("SCORE")));
            outcome = await client.Submit(score);
            // A game would do this later. Only the same `score` is safe, because it has the key.
            if (outcome == "unknown") outcome = await client.Submit(score);
        }
        Console.WriteLine($"outcome: {outcome}");
        if (client.LoginError != null)
        {
            Console.WriteLine($"login failed: {client.LoginError}");
            return;
        }
        foreach (var row in await client.Around(setting("BOARD"), player))
            Console.WriteLine($"{row.rank}. {row.display_name ?? row.player}: {row.score}");
    }
}

public class Score
{
    public readonly string Path, Body, Key = Guid.NewGuid().ToString("N");
    public string Since;
    public bool InDoubt;

    public Score(string board, string player, long points)
    {
        Path = $"/v1/boards/{Uri.EscapeDataString(board)}/scores";
        Body = Leaderboard.ToJson(new Submission { player = player, score = points });
    }
}

public class Submission { public string player; public long score; }
public class Guest { public string secret; }
public class Row { public string player, display_name; public long rank, score; }
public class Json { public string token, player, detail, outcome, retry; public long? index; public Row[] rows; }

public class Leaderboard
{
    public string Url, TokenUrl;
    // Each game needs a file of its own. In Unity, put it into `Application.persistentDataPath`.
    public string SecretFile = Path.Combine(
        Environment.GetFolderPath(
            Environment.SpecialFolder.LocalApplicationData, Environment.SpecialFolderOption.DoNotVerify),
        AppDomain.CurrentDomain.FriendlyName, "guest-secret");
    // Why the last login has failed, or null.
    public string LoginError;
    string secret, token;
    readonly Random random = new Random();
    // A redirect would take the token elsewhere.
    readonly HttpClient http = new HttpClient(new HttpClientHandler { AllowAutoRedirect = false })
        { Timeout = TimeSpan.FromSeconds(10) };

    // Returns the id of this device's guest, or null if the login fails.
    public async Task<string> LogInAsGuest()
    {
        secret = secret ?? LoadOrMakeSecret();
        var clock = Stopwatch.StartNew();
        for (var backoff = 0.1; ; backoff = Math.Min(backoff * 2, 3))
        {
            var answer = await LogIn();
            if (token != null) return answer.Json.player;
            var wait = answer.RetryAfter + random.NextDouble() * backoff;
            var mayPass = answer.Status == 0 || answer.Status == 408 || answer.Status == 429 || answer.Status >= 500;
            if (!mayPass || clock.Elapsed.TotalSeconds + wait > 30) return null;
            await Task.Delay(TimeSpan.FromSeconds(wait));
        }
    }

    // Returns "counted", "not_applied" or "unknown".
    public async Task<string> Submit(Score score)
    {
        if ((await Retry(score.Path, score)).index != null) return "counted";
        return score.InDoubt ? "unknown" : "not_applied";
    }

    // Returns no rows if the player has no score, or if the read fails.
    public async Task<Row[]> Around(string board, string player)
    {
        var path = $"/v1/boards/{Uri.EscapeDataString(board)}/players/-/around"
            + $"?above=2&below=2&player={Uri.EscapeDataString(player)}";
        return (await Retry(path, null)).rows ?? new Row[0];
    }

    // Returns the JSON of the last answer. `score` is null for a read.
    async Task<Json> Retry(string path, Score score)
    {
        var clock = Stopwatch.StartNew();
        var wasUnauthorized = false;
        for (var backoff = 0.1; ; backoff = Math.Min(backoff * 2, 3))
        {
            var answer = await Attempt(path, score);
            var isFinal = answer.Json.retry == "never";
            var hasResult = score != null ? answer.Json.index != null : answer.Json.rows != null;
            if (answer.Status == 200 && hasResult) return answer.Json;
            if (score != null && answer.IsSent)
            {
                if (!score.InDoubt && answer["idempotency-since"] != null)
                {
                    // The index was too old, and no attempt has counted.
                    score.Since = answer["idempotency-since"];
                    isFinal = false;
                }
                // Only a recorded refusal also settles the earlier attempts.
                else if (answer["idempotency-recorded"] == "true") score.InDoubt = false;
                else if (answer.Json.outcome != "not_applied") score.InDoubt = true;
            }
            if (answer.Status == 401)
            {
                token = null;
                isFinal = wasUnauthorized;
            }
            wasUnauthorized = answer.Status == 401;
            var wait = answer.RetryAfter + random.NextDouble() * backoff;
            if (isFinal || clock.Elapsed.TotalSeconds + wait > 30) return answer.Json;
            await Task.Delay(TimeSpan.FromSeconds(wait));
        }
    }

    async Task<Answer> Attempt(string path, Score score)
    {
        if (token == null) await LogIn();
        if (token == null) return new Answer();
        var request = new HttpRequestMessage(score == null ? HttpMethod.Get : HttpMethod.Post, Url + path);
        request.Headers.Add("Authorization", "Bearer " + token);
        request.Headers.Add("Request-Timeout", "8000ms");
        if (score == null) return await Send(request);
        if (score.Since == null)
        {
            var ready = await Send(new HttpRequestMessage(HttpMethod.Get, Url + "/readyz?level=stale"));
            if (ready["raft-index"] == null || ready["raft-cluster"] == "unconfirmed") return new Answer();
            score.Since = ready["raft-index"];
        }
        request.Headers.Add("Idempotency-Key", score.Key);
        request.Headers.Add("Idempotency-Since", score.Since);
        request.Content = new StringContent(score.Body, Encoding.UTF8, "application/json");
        return await Send(request);
    }

    // Your game's server signs the token. If it has accounts, add the player's login to this request.
    async Task<Answer> LogIn()
    {
        var isGuest = secret != null;
        var request = new HttpRequestMessage(isGuest ? HttpMethod.Post : HttpMethod.Get, TokenUrl);
        if (isGuest)
            request.Content = new StringContent(ToJson(new Guest { secret = secret }), Encoding.UTF8, "application/json");
        var answer = await Send(request);
        token = isGuest && answer.Json.player == null ? null : answer.Json.token;
        LoginError = token != null ? null
            : answer.Status == 0 ? "no answer: check the URL and the certificate"
            : $"status {answer.Status}: {answer.Json.detail ?? "The answer lacks a token or a player."}";
        return answer;
    }

    string LoadOrMakeSecret()
    {
        var bytes = new byte[16];
        using (var source = RandomNumberGenerator.Create()) source.GetBytes(bytes);
        var made = BitConverter.ToString(bytes).Replace("-", "").ToLowerInvariant();
        try
        {
            var stored = File.Exists(SecretFile) ? File.ReadAllText(SecretFile).Trim() : "";
            if (stored != "") return stored;
            Directory.CreateDirectory(Path.GetDirectoryName(Path.GetFullPath(SecretFile)));
            File.WriteAllText(SecretFile, made);
        }
        catch (Exception error) when (error is IOException || error is UnauthorizedAccessException)
        {
            // Without a file, the guest lasts as long as the program.
            Console.Error.WriteLine(error.Message);
        }
        return made;
    }

    public static string ToJson<T>(T body)
    {
        var json = new MemoryStream();
        new DataContractJsonSerializer(typeof(T)).WriteObject(json, body);
        return Encoding.UTF8.GetString(json.ToArray());
    }

    async Task<Answer> Send(HttpRequestMessage request)
    {
        var answer = new Answer { IsSent = true };
        try
        {
            using (var response = await http.SendAsync(request))
            {
                answer.Status = (int)response.StatusCode;
                foreach (var header in response.Headers)
                    answer.Headers[header.Key.ToLowerInvariant()] = string.Join(",", header.Value);
                var text = WithoutMetadata(await response.Content.ReadAsStringAsync());
                // Some answers are not JSON, such as the pages of a proxy.
                if (!text.StartsWith("{", StringComparison.Ordinal)) return answer;
                // A name can have these two characters, which the serializer accepts only as escapes.
                text = text.Replace("\uFFFE", "\\uFFFE").Replace("\uFFFF", "\\uFFFF");
                var body = new MemoryStream(Encoding.UTF8.GetBytes(text));
                answer.Json = (Json)new DataContractJsonSerializer(typeof(Json)).ReadObject(body);
            }
        }
        catch (Exception error)
        {
            // Runtimes differ in what they throw for a broken connection. Each failure leaves the outcome open.
            Console.Error.WriteLine(error.GetBaseException().Message);
        }
        return answer;
    }

    // Other players choose their metadata, and the serializer refuses some valid JSON, such as {"__type":3}.
    static string WithoutMetadata(string text)
    {
        const string Key = "\"metadata\":";
        var kept = new StringBuilder();
        int start, end = 0;
        while ((start = text.IndexOf(Key, end, StringComparison.Ordinal)) >= 0)
        {
            kept.Append(text, end, start - end).Append(Key + "null");
            end = EndOfValue(text, start + Key.Length);
        }
        return kept.Append(text.Substring(end)).ToString();
    }

    static int EndOfValue(string text, int start)
    {
        var inString = false;
        for (int at = start, depth = 0; at < text.Length; at++)
        {
            var character = text[at];
            if (character == '\\') at++;
            else if (character == '"') inString = !inString;
            else if (inString) continue;
            else if (depth == 0 && (character == ',' || character == '}')) return at;
            else if (character == '[' || character == '{') depth++;
            else if (character == ']' || character == '}') depth--;
        }
        return text.Length;
    }

    class Answer
    {
        public bool IsSent;
        public int Status;
        public Json Json = new Json();
        public readonly Dictionary<string, string> Headers = new Dictionary<string, string>();
        public uint RetryAfter => uint.TryParse(this["retry-after"], out var seconds) ? seconds : 0;
        public string this[string name] => Headers.TryGetValue(name, out var value) ? value : null;
    }
}
