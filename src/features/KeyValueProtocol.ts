/**
 * The store's commands and queries, for tools that read a log or send single requests.
 *
 * The revision of a mutation is the log index of its command, so revisions increase across the
 * whole store. A command whose condition holds is always a mutation, even a delete that finds
 * nothing.
 */
export { Answer, Command, Item, Query, Result } from "../layers/kv/fast-path/Commands.ts"
export { decodeCommand, wire } from "../layers/kv/fast-path/Protocol.ts"
export * from "../layers/kv/model/Limits.ts"
export { protocol as store } from "./queue/model/JobCodecs.ts"
