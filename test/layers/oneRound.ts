/**
 * Options for a client that must fail in real time. It asks each server once, with the whole
 * deadline. A retry may get only 50 ms, and would end with another error on a busy machine.
 */
export const oneRound = { deadlineMs: 1000, backoffMsMin: 60_000, backoffMsMax: 60_000 }
