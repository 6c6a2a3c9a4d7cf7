/** The feature level of a client's servers, as far as their answers have shown it. */
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"

export interface ServerLevel {
  /** The highest level at which the servers are known to have executed a command. */
  atLeast: number
  /**
   * Set while the servers are too old for queue commands, to the time at which to try them again.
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
