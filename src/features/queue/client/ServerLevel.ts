/** The feature level of a client's servers, as far as their answers have shown it. */
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"

export interface ServerLevel {
  /** The servers have executed a command of this level. */
  atLeast: number
  /** Present while the servers know no commands of queues: the time at which to ask them again. */
  fallbackUntilMs: number | undefined
}

const byClient = new WeakMap<KeyValueClient.Service, ServerLevel>()

/** Returns the object that all queues of a client share. */
export const serverLevelOf = (store: KeyValueClient.Service): ServerLevel => {
  const level = byClient.get(store) ?? { atLeast: 0, fallbackUntilMs: undefined }
  byClient.set(store, level)
  return level
}
