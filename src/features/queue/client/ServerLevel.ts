/** The feature level of a client's servers, as far as their answers have shown it. */
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"

export interface ServerLevel {
  /** The highest level at which the servers are known to have executed a command. */
  atLeast: number
  /**
   * The time at which to try the servers again, after they have refused a queue command as too new.
   * Until then, the client executes such commands itself. Cleared once the servers accept one.
   */
  fallbackUntilMs: number | undefined
}

const byClient = new WeakMap<KeyValueClient.Service, ServerLevel>()

/** Returns the `ServerLevel` of a client. All queues of that client share it. */
export const serverLevelOf = (store: KeyValueClient.Service): ServerLevel => {
  const level = byClient.get(store) ?? { atLeast: 0, fallbackUntilMs: undefined }
  byClient.set(store, level)
  return level
}
