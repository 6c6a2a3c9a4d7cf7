import { LinkedMap } from "../../support/LinkedMap.ts"

const repeatAfterMs = 60_000
const gateKeysMax = 64

/**
 * Returns a function that limits repeated log lines. It returns true if a line about `key` should
 * be logged, because its text has changed or a minute has passed. It remembers at most 64 keys.
 */
export const makeLogGate = (): (key: string, text: string, nowMs: number) => boolean => {
  const last = new LinkedMap<string, { readonly text: string; readonly atMs: number }>()
  return (key, text, nowMs) => {
    const before = last.get(key)
    if (before !== undefined && before.text === text && nowMs - before.atMs < repeatAfterMs) return false
    last.delete(key)
    last.set(key, { text, atMs: nowMs })
    const [oldest = key] = last.keys()
    if (last.size > gateKeysMax) last.delete(oldest)
    return true
  }
}
