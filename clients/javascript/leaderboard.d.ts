/** A request that was refused, or did not succeed in time. */
export declare class LeaderboardError extends Error {
    /** A code of `docs/errors.md`, or `no_answer`, `untrusted_certificate`, `unexpected_response`, `no_token` or `aborted`. */
    code: ErrorCode;
    /** Covers all attempts. After `unknown`, repeat the write with `key` and `since`. */
    outcome: "not_applied" | "unknown";
    retry: "never" | "safe" | "same_key_only";
    status: number | undefined;
    headers: Headers | undefined;
    /** @type {string | undefined} The idempotency key of a write. */
    key: string | undefined;
    /** @type {number | undefined} A log index from before the write's first attempt in doubt. */
    since: number | undefined;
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
}
declare class Methods {
    #private;
    /** @param {(method: string, route: string, options: RequestOptions & { params?: Params }) => Promise<any>} request */
    constructor(request: (method: string, route: string, options: RequestOptions & {
        params?: Params;
    }) => Promise<any>);
    /**
     * Reads the first `n` rows. With a page's `next` as `cursor`, reads on.
     * @param {string} board
     * @param {QueryOptions & { season?: string, n?: number, cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Page>}
     */
    top(board: string, options?: QueryOptions & {
        season?: string;
        n?: number;
        cursor?: string;
    }, ...surplus: never[]): Promise<Page>;
    /**
     * Reads a range of ranks, with all tied players.
     * @param {string} board
     * @param {QueryOptions & { season?: string, from?: number, to?: number, by?: "rank" | "position", n?: number, cursor?: string
     *   }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Page>}
     */
    ranks(board: string, options?: QueryOptions & {
        season?: string;
        from?: number;
        to?: number;
        by?: "rank" | "position";
        n?: number;
        cursor?: string;
    }, ...surplus: never[]): Promise<Page>;
    /**
     * Reads a player's score and rank, or fails with `unknown_player`.
     * @param {string} board
     * @param {string} player
     * @param {QueryOptions & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Standing>}
     */
    player(board: string, player: string, options?: QueryOptions & {
        season?: string;
    }, ...surplus: never[]): Promise<Standing>;
    /**
     * Reads a player's row, and the rows `above` and `below` it.
     * @param {string} board
     * @param {string} player
     * @param {QueryOptions & { season?: string, above?: number, below?: number }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Around>}
     */
    around(board: string, player: string, options?: QueryOptions & {
        season?: string;
        above?: number;
        below?: number;
    }, ...surplus: never[]): Promise<Around>;
    /**
     * Ranks up to 1,000 players among each other.
     * @param {string} board
     * @param {Array<string>} players
     * @param {QueryOptions & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Group>}
     */
    friends(board: string, players: Array<string>, options?: QueryOptions & {
        season?: string;
    }, ...surplus: never[]): Promise<Group>;
    /**
     * Finds rows by an id, or by a word of a display name.
     * @param {string} board
     * @param {string} name
     * @param {QueryOptions & { n?: number, season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<FoundRows>}
     */
    search(board: string, name: string, options?: QueryOptions & {
        n?: number;
        season?: string;
    }, ...surplus: never[]): Promise<FoundRows>;
    /**
     * Reads a histogram of the scores.
     * @param {string} board
     * @param {QueryOptions & { season?: string, buckets?: number }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Distribution>}
     */
    distribution(board: string, options?: QueryOptions & {
        season?: string;
        buckets?: number;
    }, ...surplus: never[]): Promise<Distribution>;
    /**
     * Reads the first rows and one player's row on up to 100 boards.
     * @param {QueryOptions & { season?: string, prefix?: string, board?: Array<string>, player?: string, n?: number, limit?:
     *   number, cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Standings>}
     */
    standings(options?: QueryOptions & {
        season?: string;
        prefix?: string;
        board?: Array<string>;
        player?: string;
        n?: number;
        limit?: number;
        cursor?: string;
    }, ...surplus: never[]): Promise<Standings>;
    /**
     * Lists the boards.
     * @param {QueryOptions & { n?: number, cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Boards>}
     */
    boards(options?: QueryOptions & {
        n?: number;
        cursor?: string;
    }, ...surplus: never[]): Promise<Boards>;
    /**
     * Reads a board's rules, and its `etag` for conditional writes.
     * @param {string} board
     * @param {QueryOptions} [options]
     * @param {never[]} surplus
     * @returns {Promise<TaggedBoard>}
     */
    board(board: string, options?: QueryOptions, ...surplus: never[]): Promise<TaggedBoard>;
    /**
     * Creates a board, or fails with `board_exists`.
     * @param {string} board
     * @param {Rules} rules
     * @param {WriteOptions} [options]
     * @param {never[]} surplus
     * @returns {Promise<BoardSet>}
     */
    createBoard(board: string, rules: Rules, options?: WriteOptions, ...surplus: never[]): Promise<BoardSet>;
    /**
     * Changes the given rules, and keeps the others.
     * @param {string} board
     * @param {Rules} rules
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<BoardSet>}
     */
    updateBoard(board: string, rules: Rules, options?: WriteOptions & Condition, ...surplus: never[]): Promise<BoardSet>;
    /**
     * Deletes a board and its scores.
     * @param {string} board
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<BoardDeleted>}
     */
    deleteBoard(board: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<BoardDeleted>;
    /**
     * Lists a board's seasons.
     * @param {string} board
     * @param {QueryOptions} [options]
     * @param {never[]} surplus
     * @returns {Promise<Seasons>}
     */
    seasons(board: string, options?: QueryOptions, ...surplus: never[]): Promise<Seasons>;
    /**
     * Ends a named season.
     * @param {string} board
     * @param {string} season
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<SeasonChanged>}
     */
    endSeason(board: string, season: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<SeasonChanged>;
    /**
     * Reopens a named season that is not sealed.
     * @param {string} board
     * @param {string} season
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<SeasonChanged>}
     */
    reopenSeason(board: string, season: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<SeasonChanged>;
    /**
     * Makes the ranks of an ended season final.
     * @param {string} board
     * @param {string} season
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<SeasonChanged>}
     */
    sealSeason(board: string, season: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<SeasonChanged>;
    /**
     * Reads the top of a season, with bans and hidden rows.
     * @param {string} board
     * @param {QueryOptions & { season?: string, n?: number }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Review>}
     */
    review(board: string, options?: QueryOptions & {
        season?: string;
        n?: number;
    }, ...surplus: never[]): Promise<Review>;
    /**
     * Reads up to 1,000 scores, hidden ones too.
     * @param {string} board
     * @param {Array<string>} players
     * @param {QueryOptions & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<ReviewedPlayers>}
     */
    reviewPlayers(board: string, players: Array<string>, options?: QueryOptions & {
        season?: string;
    }, ...surplus: never[]): Promise<ReviewedPlayers>;
    /**
     * Sets the name that all rankings show.
     * @param {string} player
     * @param {string} displayName
     * @param {WriteOptions & Condition & { lock?: boolean }} [options]
     * @param {never[]} surplus
     * @returns {Promise<NamedPlayer>}
     */
    setDisplayName(player: string, displayName: string, options?: WriteOptions & Condition & {
        lock?: boolean;
    }, ...surplus: never[]): Promise<NamedPlayer>;
    /**
     * Sets up to 1,000 names, or lists them as `refused`.
     * @param {Array<PlayerName>} names
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<ListResult>}
     */
    setDisplayNames(names: Array<PlayerName>, options?: WriteOptions & Condition, ...surplus: never[]): Promise<ListResult>;
    /**
     * Removes a player's display name.
     * @param {string} player
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<NamedPlayer>}
     */
    removeDisplayName(player: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<NamedPlayer>;
    /**
     * Finds players of all boards by id or display name.
     * @param {string} name
     * @param {QueryOptions & { n?: number }} [options]
     * @param {never[]} surplus
     * @returns {Promise<FoundPlayers>}
     */
    findPlayers(name: string, options?: QueryOptions & {
        n?: number;
    }, ...surplus: never[]): Promise<FoundPlayers>;
    /**
     * Reads a player's standing, and scores on all boards.
     * @param {string} player
     * @param {QueryOptions & { board?: string, cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Profile>}
     */
    profile(player: string, options?: QueryOptions & {
        board?: string;
        cursor?: string;
    }, ...surplus: never[]): Promise<Profile>;
    /**
     * Corrects a score in one ranking.
     * @param {string} board
     * @param {string} player
     * @param {number} score
     * @param {WriteOptions & Condition & { season?: string, ifScore?: number, metadata?: any, ifNoneMatch?: "*" }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Receipt>}
     */
    setScore(board: string, player: string, score: number, options?: WriteOptions & Condition & {
        season?: string;
        ifScore?: number;
        metadata?: any;
        ifNoneMatch?: "*";
    }, ...surplus: never[]): Promise<Receipt>;
    /**
     * Sets up to 1,000 scores, each on its condition.
     * @param {string} board
     * @param {Array<ScoreOverwrite>} scores
     * @param {WriteOptions & Condition & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<ListResult>}
     */
    overwriteScores(board: string, scores: Array<ScoreOverwrite>, options?: WriteOptions & Condition & {
        season?: string;
    }, ...surplus: never[]): Promise<ListResult>;
    /**
     * Takes one false score out of several rankings.
     * @param {string} board
     * @param {string} player
     * @param {Array<RowCorrection>} rankings
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<Corrected>}
     */
    correctScore(board: string, player: string, rankings: Array<RowCorrection>, options?: WriteOptions & Condition, ...surplus: never[]): Promise<Corrected>;
    /**
     * Removes a player from a board, or from one season.
     * @param {string} board
     * @param {string} player
     * @param {WriteOptions & Condition & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<RemovedPlayer>}
     */
    removeScore(board: string, player: string, options?: WriteOptions & Condition & {
        season?: string;
    }, ...surplus: never[]): Promise<RemovedPlayer>;
    /**
     * Hides a player's rows on a board, or in one season.
     * @param {string} board
     * @param {string} player
     * @param {string} reason
     * @param {WriteOptions & Condition & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<ScoresHidden>}
     */
    hideScore(board: string, player: string, reason: string, options?: WriteOptions & Condition & {
        season?: string;
    }, ...surplus: never[]): Promise<ScoresHidden>;
    /**
     * Shows hidden rows again.
     * @param {string} board
     * @param {string} player
     * @param {WriteOptions & Condition & { season?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<ScoresHidden>}
     */
    unhideScore(board: string, player: string, options?: WriteOptions & Condition & {
        season?: string;
    }, ...surplus: never[]): Promise<ScoresHidden>;
    /**
     * Hides a player on all boards.
     * @param {string} player
     * @param {string} reason
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<PlayerHidden>}
     */
    hidePlayer(player: string, reason: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<PlayerHidden>;
    /**
     * Shows a hidden player again.
     * @param {string} player
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<PlayerHidden>}
     */
    unhidePlayer(player: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<PlayerHidden>;
    /**
     * Lists the hidden players.
     * @param {QueryOptions & { cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<HiddenPlayers>}
     */
    hiddenPlayers(options?: QueryOptions & {
        cursor?: string;
    }, ...surplus: never[]): Promise<HiddenPlayers>;
    /**
     * Refuses new scores. Hides the present ones, or deletes them.
     * @param {string} player
     * @param {WriteOptions & Condition & { keepScores?: boolean, reason?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Banned>}
     */
    ban(player: string, options?: WriteOptions & Condition & {
        keepScores?: boolean;
        reason?: string;
    }, ...surplus: never[]): Promise<Banned>;
    /**
     * Lifts a ban.
     * @param {string} player
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<Unbanned>}
     */
    unban(player: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<Unbanned>;
    /**
     * Lists the banned players.
     * @param {QueryOptions & { cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Bans>}
     */
    bans(options?: QueryOptions & {
        cursor?: string;
    }, ...surplus: never[]): Promise<Bans>;
    /**
     * Gives a player another id on all boards.
     * @param {string} player
     * @param {string} newPlayer
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<RenamedPlayer>}
     */
    renamePlayer(player: string, newPlayer: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<RenamedPlayer>;
    /**
     * Removes a player from all boards and seasons.
     * @param {string} player
     * @param {WriteOptions & Condition} [options]
     * @param {never[]} surplus
     * @returns {Promise<RemovedPlayer>}
     */
    erasePlayer(player: string, options?: WriteOptions & Condition, ...surplus: never[]): Promise<RemovedPlayer>;
}
export type Score = {
    player: string;
    score: number | bigint;
    metadata?: unknown;
};
export type Ranking = {
    board: string;
    season: string;
    of: number;
};
export type SubmitOptions = {
    /**
     * The score counts only while this season is open.
     */
    season?: string;
    /**
     * The receipt also has the ranks in the open seasons.
     */
    seasonRanks?: boolean;
    /**
     * The score counts in no season: for old data.
     */
    allTimeOnly?: boolean;
};
export declare class Leaderboard extends Methods {
    #private;
    /**
     * @param {string | string[]} endpoints URLs of balancers or nodes of one cluster.
     * @param {object} [options]
     * @param {string | (() => string | Promise<string>) | undefined} [options.token] An API key or player token,
     *   or a function that fetches one: it is called again when the service refuses its result.
     * @param {boolean | undefined} [options.allowPlaintext] Lets an API key go over `http://` to another machine.
     * @param {number | undefined} [options.timeoutMs] The limit of a call with all its retries; default 30 s.
     * @param {number | undefined} [options.attemptMs] The limit of one attempt; default 10 s.
     * @param {number | undefined} [options.silenceMs] After this silence, a stream reconnects; default 8 s.
     * @param {number | undefined} [options.streamsMax] How many lists of all tabs of a browser get a stream; default 2.
     *   The others poll. Raise it only with HTTP/2.
     * @param {never[]} surplus
     */
    constructor(endpoints: string | string[], options?: {
        token?: string | (() => string | Promise<string>) | undefined;
        allowPlaintext?: boolean | undefined;
        timeoutMs?: number | undefined;
        attemptMs?: number | undefined;
        silenceMs?: number | undefined;
        streamsMax?: number | undefined;
    }, ...surplus: never[]);
    /**
     * Submits a score, which counts at most once.
     * @param {string} board
     * @param {string} player
     * @param {number | bigint} score
     * @param {WriteOptions & Condition & SubmitOptions & { metadata?: unknown }} [options]
     * @param {never[]} surplus
     * @returns {Promise<Receipt>}
     */
    submit(board: string, player: string, score: number | bigint, options?: WriteOptions & Condition & SubmitOptions & {
        metadata?: unknown;
    }, ...surplus: never[]): Promise<Receipt>;
    /**
     * Submits up to 1,000 scores. Each has its own result, in the same order.
     * @param {string} board
     * @param {Score[]} scores
     * @param {WriteOptions & Condition & SubmitOptions} [options]
     * @param {never[]} surplus
     * @returns {Promise<(Receipt | Refusal)[]>}
     */
    submitMany(board: string, scores: Score[], options?: WriteOptions & Condition & SubmitOptions, ...surplus: never[]): Promise<(Receipt | Refusal)[]>;
    /**
     * Opens an outbox, which keeps scores on the device, and repeats each until it is settled.
     * @param {string} owner The player who is logged in. The stored scores of other owners are left alone.
     *   An owner must never switch between a player token and an API key, or a score could count twice.
     *   The service keeps their idempotency keys apart.
     * @param {OutboxOptions} [options]
     * @param {never[]} surplus
     */
    outbox(owner: string, options?: OutboxOptions, ...surplus: never[]): Outbox;
    /**
     * Yields a whole ranking, in pages of `n` rows. With a page's `next` as `cursor`, yields the pages after it.
     * @param {string} board
     * @param {QueryOptions & { season?: string, n?: number, cursor?: string }} [options]
     * @param {never[]} surplus
     * @returns {AsyncGenerator<Page, void, void>}
     */
    pages(board: string, options?: QueryOptions & {
        season?: string;
        n?: number;
        cursor?: string;
    }, ...surplus: never[]): AsyncGenerator<Page, void, void>;
    /**
     * Calls any route that takes and returns JSON.
     * @param {string} method
     * @param {string} route As in `docs/interface.md`, such as `/v1/bans/{player}`.
     * @param {RequestOptions & { params?: Params }} [options] `params` fill the route;
     *   the others go into the query. `withEtag` adds the field `etag` to the answer.
     * @param {never[]} surplus
     * @returns {Promise<any>} `null` if a read still has the tag in `ifNoneMatch`.
     */
    request(method: string, route: string, options?: RequestOptions & {
        params?: Params;
    }, ...surplus: never[]): Promise<any>;
    /**
     * Yields the first `n` rows whenever they change, until `signal` aborts or the loop is left.
     * Once it has a list, it reconnects without a time limit, and throws only if it is refused for good.
     * @param {string} board
     * @param {ReadOptions & { n?: number, metadata?: boolean }} [options]
     * @param {never[]} surplus
     * @returns {AsyncGenerator<List, void, void>}
     */
    follow(board: string, options?: ReadOptions & {
        n?: number;
        metadata?: boolean;
    }, ...surplus: never[]): AsyncGenerator<List, void, void>;
}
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
export type QueryOptions = {
    /**
     * With `session`, the answer reflects all that this client has written or read.
     */
    consistency?: Consistency | undefined;
    /**
     * The answer also reflects this `index`, for example of another client's receipt.
     */
    minIndex?: number | undefined;
    signal?: AbortSignal | undefined;
};
export type Condition = {
    /**
     * An `etag`. If it is out of date, the write fails with `condition_failed`.
     */
    ifMatch?: string;
};
export type RequestOptions = WriteOptions & QueryOptions & Condition & {
    body?: unknown;
    ifNoneMatch?: string;
    withEtag?: boolean;
};
export type Params = Record<string, string | string[] | number | boolean | undefined>;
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
export type Follower = {
    /**
     * The stream.
     */
    target: string;
    /**
     * A small read that has the ranking's `ETag`.
     */
    probe: string;
    signal?: AbortSignal;
    streamsMax: number;
    list?: List;
    /**
     * The list is at least as new as this tag.
     */
    etag?: string | null;
    /**
     * Whether the next stream continues from the list.
     */
    resumes: boolean;
    failures: number;
    onBudgetChange?: () => void;
};
export type OutboxEntry = {
    /**
     * Its idempotency key, which identifies it in all tabs.
     */
    key: string;
    board: string;
    player: string;
    score: number;
    /**
     * Milliseconds since 1970, by the device's clock.
     */
    madeAt: number;
    /**
     * What the caller has stored with it.
     */
    note: any;
    /**
     * Covers all attempts of all tabs.
     */
    state: "waiting" | "counted" | "refused" | "unknown" | "gone";
    /**
     * Whether the score is on the device, and would survive this page and a crash of the browser.
     * In a browser, it is false in the first report, and a further report tells when it changes.
     */
    isStored: boolean;
    /**
     * Once it has counted.
     */
    receipt?: Receipt | undefined;
    /**
     * Of the answer with the receipt.
     */
    headers?: Headers | undefined;
    /**
     * Why the last attempt failed, perhaps that of the score before this one.
     * Its `outcome` covers only that attempt.
     */
    error?: LeaderboardError | undefined;
};
export type OutboxOptions = {
    /**
     * Called for each new or stored score, after each attempt,
     * and when `isStored` changes.
     */
    onChange?: ((entry: OutboxEntry) => void) | undefined;
    /**
     * Takes the place of IndexedDB.
     */
    storage?: Pick<Storage, "length" | "key" | "getItem" | "setItem" | "removeItem"> | undefined;
    /**
     * Closes the outbox. Its scores stay for the next outbox of this owner.
     */
    signal?: AbortSignal | undefined;
};
export type HeldScore = StoredScore & {
    key: string;
    triedAt: number;
    result: SendResult;
    wasStored?: boolean;
};
/**
 * Keeps each score on the device until its outcome is known. `Leaderboard.outbox` opens one.
 *
 * Invariant: a score's key and `Idempotency-Since` are fixed before its first attempt, and never change. `Device` sees to that.
 * So any tab may send any score at any time, and a tab may die at any point: the cluster counts at most one copy.
 * No tab sends a score once it has read that its item is gone, or has become an outcome.
 */
export declare class Outbox {
    #private;
    /**
     * @param {string} prefix Of the names of its items.
     * @param {<T>(target: string, init: { method?: string, headers: Record<string, string>, body?: string },
     *   read: (response: Response) => Promise<T>) => Promise<T>} attempt Sends a request once.
     * @param {OutboxOptions} options
     */
    constructor(prefix: string, attempt: <T>(target: string, init: {
        method?: string;
        headers: Record<string, string>;
        body?: string;
    }, read: (response: Response) => Promise<T>) => Promise<T>, { onChange, storage, signal }: OutboxOptions);
    /**
     * Begins to store a score, and then sends it. Throws a `RangeError` if the outbox is full.
     * @param {string} board
     * @param {string} player
     * @param {number | bigint} score
     * @param {{ metadata?: unknown, season?: string, seasonRanks?: boolean, allTimeOnly?: boolean, note?: unknown }} [options]
     *   `note` is JSON that stays on the device. The others are those of `submit`.
     * @param {never[]} surplus
     * @returns {string} The score's key.
     */
    add(board: string, player: string, score: number | bigint, options?: {
        metadata?: unknown;
        season?: string;
        seasonRanks?: boolean;
        allTimeOnly?: boolean;
        note?: unknown;
    }, ...surplus: never[]): string;
    /** Makes the next attempt now, without waiting for its time. */
    retry(): void;
    /**
     * Forgets a score that is `unknown` or `waiting`. It may have counted, or may yet: this outbox does not send it again,
     * but another tab does until it can read of the dismissal, which a blocked or full database delays.
     * @param {string} key
     * @param {never[]} surplus
     */
    dismiss(key: string, ...surplus: never[]): void;
}
export type Unstored = {
    item: StoredItem;
    /**
     * How many writes may have put the score into the store: they have had their turn, and have not failed.
     */
    copies: number;
    isStaged: boolean;
    /**
     * Whether its write must be repeated.
     */
    hasFailed: boolean;
    /**
     * Whether a write has failed although the store was not busy.
     */
    wasRefused: boolean;
    forgotten: AbortController;
};
export type SendResult = Pick<OutboxEntry, "state" | "receipt" | "headers" | "error">;
export type StoredScore = {
    board: string;
    /**
     * The whole body of the request.
     */
    body: {
        player: string;
        score: number;
    };
    /**
     * Null until the first attempt.
     */
    since: number | null;
    madeAt: number;
    note: unknown;
    /**
     * The client of 0.3.0 has copied it from an item of 0.2.0 in `localStorage`.
     */
    isCopy?: true | undefined;
};
export type StoredOutcome = {
    state: "counted" | "refused" | "gone";
    settledAt: number;
    receipt?: OutboxEntry["receipt"];
    error?: ({
        code: string;
        detail: string;
    } & Partial<Pick<LeaderboardError, "outcome" | "retry" | "status">>) | undefined;
    /**
     * Of the answer with the receipt or the error.
     */
    headers?: [string, string][] | undefined;
};
export type StoredItem = StoredScore | StoredOutcome;
export type Change = (item: StoredItem | undefined) => StoredItem | undefined;
export type ItemStore = {
    /**
     * Calls `use` as soon as it has them.
     */
    read: (use: (items: Map<string, StoredItem>) => void) => Promise<void>;
    /**
     * Calls `change` at its turn, and never after it has rejected.
     */
    update: (key: string, change: Change) => Promise<StoredItem | undefined>;
    watch?: (onOutcome: () => void, signal: AbortSignal | undefined) => void;
    /**
     * Only a store that takes its time has this and the following.
     */
    isStalled?: () => boolean;
    waitUnlessStalled?: (work: Promise<unknown>) => Promise<void>;
    /**
     * Tells when the page runs its last code.
     */
    onStop?: (listener: (event?: Event) => void, signal: AbortSignal) => void;
    /**
     * Leaves a write to any tab, at once.
     * Returns whether that has worked.
     */
    stage?: (key: string, change: (staged: StoredItem | undefined) => StoredItem) => boolean;
    /**
     * Works even while the other calls fail.
     */
    readStaged?: () => Map<string, StoredItem>;
};
export type DatabaseRecord = {
    name: string;
    text: string;
};
export type ErrorCode = "aborted" | "board_exists" | "board_not_empty" | "board_of_votes" | "body_too_large" | "change_in_progress" | "clocks_apart" | "condition_failed" | "conflicting_parameters" | "cross_origin" | "deadline_passed" | "disk_full" | "duplicate_parameter" | "head_too_large" | "idempotency_key_expired" | "idempotency_key_reused" | "incomplete_body" | "internal" | "interrupted" | "invalid_address" | "invalid_cursor" | "invalid_header" | "invalid_name" | "invalid_rules" | "key_required" | "last_voter" | "leader_changed" | "loading" | "log_missing" | "lost_directory" | "malformed_json" | "malformed_parameters" | "malformed_request" | "memory_full" | "metadata_too_long" | "method_not_allowed" | "missing_parameter" | "name_locked" | "no_answer" | "no_leader" | "no_node_reachable" | "no_snapshot" | "no_successor" | "no_token" | "nodes_differ" | "not_a_member" | "not_a_voter" | "not_caught_up" | "not_the_leader" | "only_initial_member" | "out_of_range" | "overloaded" | "player_banned" | "player_exists" | "scope_required" | "score_out_of_bounds" | "season_over" | "season_sealed" | "season_state" | "shutting_down" | "slow_request" | "stalled" | "tls_required" | "too_many_boards" | "too_many_players" | "too_many_requests" | "unclear_file" | "unexpected_response" | "unknown_board" | "unknown_member" | "unknown_parameter" | "unknown_path" | "unknown_player" | "unknown_season" | "unsupported_media_type" | "untrusted_certificate" | "would_lose_quorum" | "wrong_cluster" | "wrong_type";
export type Consistency = "linearizable" | "leader" | "session" | "stale";
export type SeasonRank = {
    season: string;
    kind: string;
    score: number;
    rank: number;
    of: number;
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
    seasons?: Array<SeasonRank>;
};
export type Reason = {
    code: ErrorCode;
    title: string;
    detail: string;
};
export type Refusal = {
    player: string | null;
    error: Reason;
};
export type Row = {
    rank: number;
    player: string | null;
    score: number;
    display_name?: string;
    metadata?: any;
    time_ms?: number;
};
export type Page = {
    board: string;
    season: string;
    of: number;
    rows: Array<Row>;
    next?: string | null;
};
export type Standing = {
    board: string;
    season: string;
    of: number;
    rank: number;
    player: string | null;
    score: number;
    percentile: number;
    display_name?: string;
    metadata?: any;
    time_ms?: number;
};
export type Around = {
    board: string;
    season: string;
    of: number;
    rows: Array<Row>;
};
export type Among = {
    rank: number;
    player: string | null;
    score: number;
    rank_among: number;
    display_name?: string;
    metadata?: any;
    time_ms?: number;
};
export type Group = {
    board: string;
    season: string;
    of: number;
    players: Array<Among>;
    unknown: Array<string>;
};
export type FoundRows = {
    board: string;
    season: string;
    of: number;
    rows: Array<Row>;
    more: boolean;
};
export type Bucket = {
    from: number;
    to: number;
    players: number;
};
export type Percentile = {
    percentile: number;
    score: number;
};
export type Distribution = {
    board: string;
    season: string;
    of: number;
    buckets: Array<Bucket>;
    percentiles: Array<Percentile>;
};
export type OwnRow = {
    rank: number;
    player: string | null;
    score: number;
    percentile: number;
    display_name?: string;
    metadata?: any;
    time_ms?: number;
};
export type BoardStanding = {
    board: string;
    season: string;
    of: number;
    rows: Array<Row>;
    player: OwnRow | null;
};
export type Standings = {
    boards: Array<BoardStanding>;
    missing: Array<string>;
    next: string | null;
};
export type Bounds = {
    min: number;
    max: number;
};
export type Board = {
    board: string;
    operator: "best" | "latest" | "sum" | "min" | "max" | "first";
    order: "desc" | "asc";
    ranking: "ordinal" | "competition" | "dense";
    capacity: number | null;
    bounds: Bounds;
    metadata_bytes_max: number;
    windows: Array<"day" | "week" | "month">;
    season: string | null;
    seasons_kept: number;
    named_seasons_kept: number;
    utc_offset_minutes: number;
    week_start: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday";
    season_until_ms: number | null;
    seal_after_seconds: number | null;
    submission_bounds: Bounds;
    format: "number" | "time";
    decimals: number;
    players: number;
    created_index: number;
    time_zone?: string;
};
export type Boards = {
    boards: Array<Board>;
    next?: string;
};
export type TaggedBoard = {
    board: string;
    operator: "best" | "latest" | "sum" | "min" | "max" | "first";
    order: "desc" | "asc";
    ranking: "ordinal" | "competition" | "dense";
    capacity: number | null;
    bounds: Bounds;
    metadata_bytes_max: number;
    windows: Array<"day" | "week" | "month">;
    season: string | null;
    seasons_kept: number;
    named_seasons_kept: number;
    utc_offset_minutes: number;
    week_start: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday";
    season_until_ms: number | null;
    seal_after_seconds: number | null;
    submission_bounds: Bounds;
    format: "number" | "time";
    decimals: number;
    players: number;
    created_index: number;
    etag: string;
    time_zone?: string;
};
export type Limits = {
    max?: number;
    min?: number;
};
export type Rules = {
    bounds?: Limits;
    capacity?: number | null;
    decimals?: number | null;
    format?: "number" | "time" | null;
    metadata_bytes_max?: number | null;
    named_seasons_kept?: number | null;
    operator?: "best" | "latest" | "sum" | "min" | "max" | "first" | null;
    order?: "desc" | "asc" | null;
    ranking?: "ordinal" | "competition" | "dense" | null;
    reinterpret_scores?: boolean;
    seal_after_seconds?: number | null;
    season?: string | null;
    season_until_ms?: number | null;
    seasons_kept?: number | null;
    submission_bounds?: Limits;
    time_zone?: string | null;
    utc_offset_minutes?: number | null;
    week_start?: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday" | null;
    windows?: Array<"day" | "week" | "month"> | null;
};
export type BoardSet = {
    board: string;
    created: boolean;
    discarded?: Array<string>;
    dropped?: Record<string, any>;
    ended?: Array<string>;
};
export type BoardDeleted = {
    board: string;
    deleted: boolean;
};
export type Seal = {
    index: number;
    digest: string;
};
export type Season = {
    season: string;
    kind: string;
    open: boolean;
    from_ms: number;
    until_ms: number | null;
    players: number;
    ranking: "ordinal" | "competition" | "dense";
    seal: Seal | null;
};
export type Seasons = {
    board: string;
    seasons: Array<Season>;
};
export type SeasonChanged = {
    board: string;
    season: string;
    banned?: Array<string>;
    discarded?: Array<string>;
    dropped?: Record<string, any>;
    ended?: Array<string>;
};
export type Ban = {
    keep_scores: boolean;
    reason?: string;
    time_ms?: number;
};
export type Hiding = {
    reason: string;
    time_ms: number;
};
export type DroppedScore = {
    player: string;
    score: number;
    display_name?: string;
};
export type ReviewedRow = {
    rank: number;
    player: string | null;
    score: number;
    hidden_by: Array<"player" | "score" | "ban">;
    etag: string;
    banned: boolean;
    player_etag: string;
    ban?: Ban;
    display_name?: string;
    hiding?: Hiding;
    metadata?: any;
    staff_changed_ms?: number;
    time_ms?: number;
    would_drop?: DroppedScore;
};
export type Review = {
    board: string;
    season: string;
    of: number;
    state: "open" | "ended" | "sealed";
    format: "number" | "time";
    decimals: number;
    seal_etag: string;
    rows: Array<ReviewedRow>;
    hidden: Array<ReviewedRow>;
    from_ms?: number;
    seal_at_ms?: number;
    until_ms?: number;
};
export type ReviewedPlayer = {
    player: string;
    banned?: boolean;
    hidden?: boolean;
    invalid?: string;
    namesake?: string;
    score?: number;
    time_ms?: number;
};
export type ReviewedPlayers = {
    board: string;
    season: string;
    of: number;
    players: Array<ReviewedPlayer>;
};
export type NamedPlayer = {
    player: string;
    display_name: string | null;
};
export type PlayerName = {
    player: string;
    display_name: string;
};
export type RefusedItem = {
    position: number;
    player: string;
    error: Reason;
};
export type ListResult = {
    changed: number;
    refused: Array<RefusedItem>;
    index?: number;
};
export type FoundPlayer = {
    player: string;
    banned: boolean;
    hidden: boolean;
    display_name?: string;
};
export type FoundPlayers = {
    players: Array<FoundPlayer>;
    more: boolean;
};
export type ProfileScore = {
    board: string;
    season: string;
    of: number;
    state: "open" | "ended" | "sealed";
    format: "number" | "time";
    decimals: number;
    rank: number;
    player: string | null;
    score: number;
    hidden_by: Array<"player" | "score" | "ban">;
    etag: string;
    display_name?: string;
    from_ms?: number;
    hiding?: Hiding;
    metadata?: any;
    seal_at_ms?: number;
    time_ms?: number;
    until_ms?: number;
    would_drop?: DroppedScore;
};
export type Profile = {
    player: string;
    banned: boolean;
    hidden: Hiding | null;
    scores: Array<ProfileScore>;
    next: string | null;
    ban?: Ban;
    board_changed_ms?: number;
    display_name?: string;
    name_locked?: boolean;
    staff_changed_ms?: number;
    etag?: string;
};
export type ScoreOverwrite = {
    player: string;
    score: number;
    if_score?: number;
    metadata?: any;
};
export type RowCorrection = {
    season: string;
    etag?: string;
    remove?: boolean;
    score?: number;
    subtract?: number;
};
export type CorrectedRow = {
    season: string;
    previous: number;
    score: number | null;
    rank: number | null;
};
export type Corrected = {
    player: string;
    rankings: Array<CorrectedRow>;
};
export type RemovedPlayer = {
    player: string;
    boards: number;
    banned?: boolean;
};
export type ScoresHidden = {
    player: string;
    scores: number;
};
export type PlayerHidden = {
    player: string;
    boards: number;
};
export type HiddenPlayer = {
    player: string;
    reason: string;
    time_ms: number;
    display_name?: string;
};
export type HiddenPlayers = {
    players: Array<HiddenPlayer>;
    next: string | null;
};
export type EndedRank = {
    board: string;
    season: string;
    rank: number;
};
export type Banned = {
    player: string;
    boards: number;
    hidden_in?: Array<EndedRank>;
    still_ranked_in?: Array<EndedRank>;
};
export type Unbanned = {
    player: string;
};
export type Bans = {
    players: Array<string>;
    next: string | null;
    bans?: Record<string, any>;
    display_names?: Record<string, any>;
};
export type RenamedPlayer = {
    player: string;
    boards: number;
};
export {};
/**
 * @typedef {"aborted" | "board_exists" | "board_not_empty" | "board_of_votes" | "body_too_large" | "change_in_progress" |
 *   "clocks_apart" | "condition_failed" | "conflicting_parameters" | "cross_origin" | "deadline_passed" | "disk_full" |
 *   "duplicate_parameter" | "head_too_large" | "idempotency_key_expired" | "idempotency_key_reused" | "incomplete_body" |
 *   "internal" | "interrupted" | "invalid_address" | "invalid_cursor" | "invalid_header" | "invalid_name" | "invalid_rules" |
 *   "key_required" | "last_voter" | "leader_changed" | "loading" | "log_missing" | "lost_directory" | "malformed_json" |
 *   "malformed_parameters" | "malformed_request" | "memory_full" | "metadata_too_long" | "method_not_allowed" |
 *   "missing_parameter" | "name_locked" | "no_answer" | "no_leader" | "no_node_reachable" | "no_snapshot" | "no_successor" |
 *   "no_token" | "nodes_differ" | "not_a_member" | "not_a_voter" | "not_caught_up" | "not_the_leader" | "only_initial_member"
 *   | "out_of_range" | "overloaded" | "player_banned" | "player_exists" | "scope_required" | "score_out_of_bounds" |
 *   "season_over" | "season_sealed" | "season_state" | "shutting_down" | "slow_request" | "stalled" | "tls_required" |
 *   "too_many_boards" | "too_many_players" | "too_many_requests" | "unclear_file" | "unexpected_response" | "unknown_board" |
 *   "unknown_member" | "unknown_parameter" | "unknown_path" | "unknown_player" | "unknown_season" | "unsupported_media_type" |
 *   "untrusted_certificate" | "would_lose_quorum" | "wrong_cluster" | "wrong_type"} ErrorCode
 */
/** @typedef {"linearizable" | "leader" | "session" | "stale"} Consistency */
/** @typedef {{ season: string, kind: string, score: number, rank: number, of: number }} SeasonRank */
/**
 * @typedef {{ index: number, term: number, player: string, previous: number | null, score: number, improved: boolean, rank:
 *   number | null, of: number, seasons?: Array<SeasonRank> }} Receipt
 */
/** @typedef {{ code: ErrorCode, title: string, detail: string }} Reason */
/** @typedef {{ player: string | null, error: Reason }} Refusal */
/**
 * @typedef {{ rank: number, player: string | null, score: number, display_name?: string, metadata?: any, time_ms?: number }}
 *   Row
 */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row>, next?: string | null }} Page */
/**
 * @typedef {{ board: string, season: string, of: number, rank: number, player: string | null, score: number, percentile:
 *   number, display_name?: string, metadata?: any, time_ms?: number }} Standing
 */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row> }} Around */
/**
 * @typedef {{ rank: number, player: string | null, score: number, rank_among: number, display_name?: string, metadata?: any,
 *   time_ms?: number }} Among
 */
/** @typedef {{ board: string, season: string, of: number, players: Array<Among>, unknown: Array<string> }} Group */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row>, more: boolean }} FoundRows */
/** @typedef {{ from: number, to: number, players: number }} Bucket */
/** @typedef {{ percentile: number, score: number }} Percentile */
/**
 * @typedef {{ board: string, season: string, of: number, buckets: Array<Bucket>, percentiles: Array<Percentile> }}
 *   Distribution
 */
/**
 * @typedef {{ rank: number, player: string | null, score: number, percentile: number, display_name?: string, metadata?: any,
 *   time_ms?: number }} OwnRow
 */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row>, player: OwnRow | null }} BoardStanding */
/** @typedef {{ boards: Array<BoardStanding>, missing: Array<string>, next: string | null }} Standings */
/** @typedef {{ min: number, max: number }} Bounds */
/**
 * @typedef {{ board: string, operator: "best" | "latest" | "sum" | "min" | "max" | "first", order: "desc" | "asc", ranking:
 *   "ordinal" | "competition" | "dense", capacity: number | null, bounds: Bounds, metadata_bytes_max: number, windows:
 *   Array<"day" | "week" | "month">, season: string | null, seasons_kept: number, named_seasons_kept: number,
 *   utc_offset_minutes: number, week_start: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" |
 *   "tuesday", season_until_ms: number | null, seal_after_seconds: number | null, submission_bounds: Bounds, format: "number"
 *   | "time", decimals: number, players: number, created_index: number, time_zone?: string }} Board
 */
/** @typedef {{ boards: Array<Board>, next?: string }} Boards */
/**
 * @typedef {{ board: string, operator: "best" | "latest" | "sum" | "min" | "max" | "first", order: "desc" | "asc", ranking:
 *   "ordinal" | "competition" | "dense", capacity: number | null, bounds: Bounds, metadata_bytes_max: number, windows:
 *   Array<"day" | "week" | "month">, season: string | null, seasons_kept: number, named_seasons_kept: number,
 *   utc_offset_minutes: number, week_start: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" |
 *   "tuesday", season_until_ms: number | null, seal_after_seconds: number | null, submission_bounds: Bounds, format: "number"
 *   | "time", decimals: number, players: number, created_index: number, etag: string, time_zone?: string }} TaggedBoard
 */
/** @typedef {{ max?: number, min?: number }} Limits */
/**
 * @typedef {{ bounds?: Limits, capacity?: number | null, decimals?: number | null, format?: "number" | "time" | null,
 *   metadata_bytes_max?: number | null, named_seasons_kept?: number | null, operator?: "best" | "latest" | "sum" | "min" |
 *   "max" | "first" | null, order?: "desc" | "asc" | null, ranking?: "ordinal" | "competition" | "dense" | null,
 *   reinterpret_scores?: boolean, seal_after_seconds?: number | null, season?: string | null, season_until_ms?: number | null,
 *   seasons_kept?: number | null, submission_bounds?: Limits, time_zone?: string | null, utc_offset_minutes?: number | null,
 *   week_start?: "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday" | null, windows?:
 *   Array<"day" | "week" | "month"> | null }} Rules
 */
/**
 * @typedef {{ board: string, created: boolean, discarded?: Array<string>, dropped?: Record<string, any>, ended?: Array<string>
 *   }} BoardSet
 */
/** @typedef {{ board: string, deleted: boolean }} BoardDeleted */
/** @typedef {{ index: number, digest: string }} Seal */
/**
 * @typedef {{ season: string, kind: string, open: boolean, from_ms: number, until_ms: number | null, players: number, ranking:
 *   "ordinal" | "competition" | "dense", seal: Seal | null }} Season
 */
/** @typedef {{ board: string, seasons: Array<Season> }} Seasons */
/**
 * @typedef {{ board: string, season: string, banned?: Array<string>, discarded?: Array<string>, dropped?: Record<string, any>,
 *   ended?: Array<string> }} SeasonChanged
 */
/** @typedef {{ keep_scores: boolean, reason?: string, time_ms?: number }} Ban */
/** @typedef {{ reason: string, time_ms: number }} Hiding */
/** @typedef {{ player: string, score: number, display_name?: string }} DroppedScore */
/**
 * @typedef {{ rank: number, player: string | null, score: number, hidden_by: Array<"player" | "score" | "ban">, etag: string,
 *   banned: boolean, player_etag: string, ban?: Ban, display_name?: string, hiding?: Hiding, metadata?: any,
 *   staff_changed_ms?: number, time_ms?: number, would_drop?: DroppedScore }} ReviewedRow
 */
/**
 * @typedef {{ board: string, season: string, of: number, state: "open" | "ended" | "sealed", format: "number" | "time",
 *   decimals: number, seal_etag: string, rows: Array<ReviewedRow>, hidden: Array<ReviewedRow>, from_ms?: number, seal_at_ms?:
 *   number, until_ms?: number }} Review
 */
/**
 * @typedef {{ player: string, banned?: boolean, hidden?: boolean, invalid?: string, namesake?: string, score?: number,
 *   time_ms?: number }} ReviewedPlayer
 */
/** @typedef {{ board: string, season: string, of: number, players: Array<ReviewedPlayer> }} ReviewedPlayers */
/** @typedef {{ player: string, display_name: string | null }} NamedPlayer */
/** @typedef {{ player: string, display_name: string }} PlayerName */
/** @typedef {{ position: number, player: string, error: Reason }} RefusedItem */
/** @typedef {{ changed: number, refused: Array<RefusedItem>, index?: number }} ListResult */
/** @typedef {{ player: string, banned: boolean, hidden: boolean, display_name?: string }} FoundPlayer */
/** @typedef {{ players: Array<FoundPlayer>, more: boolean }} FoundPlayers */
/**
 * @typedef {{ board: string, season: string, of: number, state: "open" | "ended" | "sealed", format: "number" | "time",
 *   decimals: number, rank: number, player: string | null, score: number, hidden_by: Array<"player" | "score" | "ban">, etag:
 *   string, display_name?: string, from_ms?: number, hiding?: Hiding, metadata?: any, seal_at_ms?: number, time_ms?: number,
 *   until_ms?: number, would_drop?: DroppedScore }} ProfileScore
 */
/**
 * @typedef {{ player: string, banned: boolean, hidden: Hiding | null, scores: Array<ProfileScore>, next: string | null, ban?:
 *   Ban, board_changed_ms?: number, display_name?: string, name_locked?: boolean, staff_changed_ms?: number, etag?: string }}
 *   Profile
 */
/** @typedef {{ player: string, score: number, if_score?: number, metadata?: any }} ScoreOverwrite */
/** @typedef {{ season: string, etag?: string, remove?: boolean, score?: number, subtract?: number }} RowCorrection */
/** @typedef {{ season: string, previous: number, score: number | null, rank: number | null }} CorrectedRow */
/** @typedef {{ player: string, rankings: Array<CorrectedRow> }} Corrected */
/** @typedef {{ player: string, boards: number, banned?: boolean }} RemovedPlayer */
/** @typedef {{ player: string, scores: number }} ScoresHidden */
/** @typedef {{ player: string, boards: number }} PlayerHidden */
/** @typedef {{ player: string, reason: string, time_ms: number, display_name?: string }} HiddenPlayer */
/** @typedef {{ players: Array<HiddenPlayer>, next: string | null }} HiddenPlayers */
/** @typedef {{ board: string, season: string, rank: number }} EndedRank */
/** @typedef {{ player: string, boards: number, hidden_in?: Array<EndedRank>, still_ranked_in?: Array<EndedRank> }} Banned */
/** @typedef {{ player: string }} Unbanned */
/**
 * @typedef {{ players: Array<string>, next: string | null, bans?: Record<string, any>, display_names?: Record<string, any> }}
 *   Bans
 */
/** @typedef {{ player: string, boards: number }} RenamedPlayer */
