/** A request that was refused, or did not succeed in time. */
export class LeaderboardError extends Error {
    /**
     * @param {string} code
     * @param {string} detail
     * @param {{ outcome?: "not_applied" | "unknown", retry?: "never" | "safe" | "same_key_only",
     *   status?: number, headers?: Headers, cause?: unknown }} [more]
     */
    constructor(code: string, detail: string, { outcome, retry, status, headers, cause }?: {
        outcome?: "not_applied" | "unknown";
        retry?: "never" | "safe" | "same_key_only";
        status?: number;
        headers?: Headers;
        cause?: unknown;
    });
    /** A code of `docs/errors.md`, or `no_answer`, `unexpected_response`, `no_token` or `aborted`. */
    code: string;
    /** Covers all attempts. After `unknown`, repeat the write with `key` and `since`. */
    outcome: "not_applied" | "unknown";
    retry: "never" | "safe" | "same_key_only";
    status: number | undefined;
    headers: Headers | undefined;
    /** @type {string | undefined} The idempotency key of a write. */
    key: string | undefined;
    /** @type {number | undefined} A log index from before the write's first attempt in doubt. */
    since: number | undefined;
}
export class Leaderboard {
    /**
     * @param {string | string[]} endpoints URLs of balancers or nodes of one cluster.
     * @param {object} [options]
     * @param {string | (() => string | Promise<string>)} [options.token] An API key or player token,
     *   or a function that fetches one: it is called again when the service refuses its result.
     * @param {number} [options.timeoutMs] The limit of a call with all its retries; default 30 s.
     * @param {number} [options.attemptMs] The limit of one attempt; default 6 s.
     * @param {number} [options.silenceMs] After this silence, a stream reconnects; default 8 s.
     */
    constructor(endpoints: string | string[], { token, timeoutMs, attemptMs, silenceMs }?: {
        token?: string | (() => string | Promise<string>) | undefined;
        timeoutMs?: number | undefined;
        attemptMs?: number | undefined;
        silenceMs?: number | undefined;
    });
    /**
     * Submits a score, which counts at most once.
     * @param {string} board
     * @param {string} player
     * @param {number | bigint} score
     * @param {WriteOptions & { metadata?: unknown, season?: string }} [options]
     * @returns {Promise<Receipt>}
     */
    submit(board: string, player: string, score: number | bigint, { metadata, season, key, since, signal }?: WriteOptions & {
        metadata?: unknown;
        season?: string;
    }): Promise<Receipt>;
    /**
     * Submits up to 1,000 scores. Each has its own result, in the same order.
     * @param {string} board
     * @param {Score[]} scores
     * @param {WriteOptions} [options]
     * @returns {Promise<(Receipt | Refusal)[]>}
     */
    submitMany(board: string, scores: Score[], { key, since, signal }?: WriteOptions): Promise<(Receipt | Refusal)[]>;
    /**
     * Reads the first `n` rows.
     * @param {string} board
     * @param {ReadOptions & { n?: number }} [options]
     * @returns {Promise<Ranking & { rows: Row[] }>}
     */
    top(board: string, { signal, ...query }?: ReadOptions & {
        n?: number;
    }): Promise<Ranking & {
        rows: Row[];
    }>;
    /**
     * Reads a player's score and rank. Fails with `unknown_player` if there is none.
     * @param {string} board
     * @param {string} player
     * @param {ReadOptions} [options]
     * @returns {Promise<Ranking & Row & { percentile: number }>}
     */
    player(board: string, player: string, { signal, ...query }?: ReadOptions): Promise<Ranking & Row & {
        percentile: number;
    }>;
    /**
     * Calls any route that takes and returns JSON.
     * @param {string} method
     * @param {string} route As in `docs/interface.md`, such as `/v1/bans/{player}`.
     * @param {WriteOptions & { params?: Params, body?: unknown }} [options] `params` fill the route;
     *   the others go into the query.
     * @returns {Promise<any>}
     */
    request(method: string, route: string, { params, body, key, since, signal }?: WriteOptions & {
        params?: Params;
        body?: unknown;
    }): Promise<any>;
    /**
     * Yields the first `n` rows whenever they change, until `signal` aborts or the loop is left.
     * Once it has a list, it reconnects without a time limit, and throws only if it is refused for good.
     * @param {string} board
     * @param {ReadOptions & { n?: number, metadata?: boolean }} [options]
     * @returns {AsyncGenerator<List, void, void>}
     */
    follow(board: string, { signal, ...query }?: ReadOptions & {
        n?: number;
        metadata?: boolean;
    }): AsyncGenerator<List, void, void>;
    #private;
}
export type Row = {
    rank: number;
    /**
     * `null` for an erased player of a sealed season.
     */
    player: string | null;
    /**
     * Missing if the player has none.
     */
    display_name?: string | undefined;
    score: number;
    /**
     * When the score was reached, in milliseconds since 1970, if that is known.
     */
    time_ms?: number | undefined;
    /**
     * Integers beyond ±(2^53 − 1) arrive as strings.
     */
    metadata?: any;
};
export type Score = {
    player: string;
    score: number | bigint;
    metadata?: unknown;
    season?: string;
};
export type Receipt = {
    index: number;
    term: number;
    player: string;
    previous: number | null;
    score: number;
    improved: boolean;
    rank: number | null;
    of: number;
};
export type Refusal = {
    player: string | null;
    error: {
        code: string;
        title: string;
        detail: string;
    };
};
export type Ranking = {
    board: string;
    season: string;
    of: number;
};
/**
 * The first rows of a ranking.
 */
export type List = {
    rows: Row[];
    /**
     * False while the stream reconnects: the rows may be old.
     */
    live: boolean;
    /**
     * The log entry that the rows reflect.
     */
    index: number;
    season: string;
    ended: boolean;
    sealed: boolean;
    ranking: "ordinal" | "competition" | "dense";
};
export type ReadOptions = {
    season?: string;
    signal?: AbortSignal;
};
export type WriteOptions = {
    /**
     * The idempotency key, to repeat a write whose outcome is unknown.
     */
    key?: string | undefined;
    /**
     * The `since` of the error that has this `key`.
     */
    since?: number | undefined;
    signal?: AbortSignal | undefined;
};
export type Params = Record<string, string | number | boolean | undefined>;
