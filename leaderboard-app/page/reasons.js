// What went wrong, in words for players. The service's own details are for developers, and speak
// only of one request.

/** @type {Record<string, string>} By the code of the error. */
const REASONS = {
  key_required: "The service wants a valid key.",
  scope_required: "Your key does not allow this.",
  player_banned: "This player is banned.",
  unknown_board: "The board was deleted, or its name is misspelt.",
  unknown_season: "The board has no such season, or keeps it no longer.",
  season_over: "The season has ended.",
  season_sealed: "The season has ended.",
  score_out_of_bounds: "The score is too low or too high for this board.",
  invalid_name: "That name is not allowed.",
  too_many_requests: "Too many requests came from here.",
  overloaded: "The service is busy.",
  memory_full: "The service has no room at the moment.",
  disk_full: "The service has no room at the moment.",
};

/** @param {{ code: string, status?: number }} error A `Problem`, or an error of the client. */
export function reason({ code, status = 0 }) {
  if (Object.hasOwn(REASONS, code)) return REASONS[code];
  if (status === 0) return "The service does not answer.";
  if (status === 429) return REASONS.too_many_requests;
  if (status >= 500) return "The service is not available at the moment.";
  return status >= 400 ? "The service has refused the request." : "The answer could not be understood.";
}
