// Submits a score so that it counts at most once, and shows the player's neighbours.
using System;
using System.Collections.Generic;
using System.Diagnostics;
using System.IO;
using System.Net.Http;
using System.Runtime.Serialization.Json;
using System.Text;
using System.Threading.Tasks;

public static class Program
{
    public static void Main() => Play().GetAwaiter().GetResult();

    static async Task Play()
    {
        Func<string, string> setting = Environment.GetEnvironmentVariable;
        var client = new Leaderboard { Url = setting("SERVICE_URL"), TokenUrl = setting("TOKEN_URL") };
        var score = new Score(setting("BOARD"), setting("PLAYER"), long.Parse(setting("SCORE")));
        var outcome = await client.Submit(score);
        // A game would do this later. Only the same `score` is safe, because it has the key.
        if (outcome == "unknown") outcome = await client.Submit(score);
        Console.WriteLine($"outcome: {outcome}");
        foreach (var row in await client.Around(setting("BOARD"), setting("PLAYER")))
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
        var json = new MemoryStream();
        var body = new Submission { player = player, score = points };
        new DataContractJsonSerializer(typeof(Submission)).WriteObject(json, body);
        Body = Encoding.UTF8.GetString(json.ToArray());
    }
}

public class Submission { public string player; public long score; }
public class Row { public string player, display_name; public long rank, score; }
public class Json { public string token, outcome, retry; public long? index; public Row[] rows; }

public class Leaderboard
{
    public string Url, TokenUrl;
    string token;
    readonly Random random = new Random();
    // A redirect would take the token elsewhere.
    readonly HttpClient http = new HttpClient(new HttpClientHandler { AllowAutoRedirect = false })
        { Timeout = TimeSpan.FromSeconds(10) };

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
        // Your game's server signs the token. Add the player's login to this request.
        token = token ?? (await Send(new HttpRequestMessage(HttpMethod.Get, TokenUrl))).Json.token;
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
