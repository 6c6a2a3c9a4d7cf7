/** A hook that reads the selected key from the store, and reads it again when it changes. */
import { useEffect, useState } from "preact/hooks"
import type { Key } from "../state/KeyNames.ts"
import type { KeyBrowser } from "./KeyBrowser.ts"
import { type KeyAt, messageOf, readKey } from "./StoreRequests.ts"

export interface Current {
  readonly key: Key
  /** `undefined` until the first answer. */
  readonly at: KeyAt | undefined
  readonly problem: string | undefined
  /**
   * When the page last saw the key change, in milliseconds since 1970. 0 if it has seen no change.
   */
  readonly changedMs: number
}

/**
 * If a key changes while it is being read, the next read waits for this long. That limits the
 * requests for a key that changes all the time.
 */
const pauseMs = 200

const wait = (durationMs: number) => new Promise((resolve) => setTimeout(resolve, durationMs))

const changedMs = (before: Current, at: KeyAt): number =>
  before.at === undefined || before.at.stored?.revision === at.stored?.revision ? before.changedMs : Date.now()

/** Reads a key, and again whenever it changes. */
export const useStored = (browser: KeyBrowser, key: Key): Current => {
  const empty: Current = { key, at: undefined, problem: undefined, changedMs: 0 }
  const [current, set] = useState(empty)
  useEffect(() => {
    const stop = new AbortController()
    let isReading = false
    let isOutdated = true
    const read = async () => {
      if (isReading) return
      isReading = true
      while (!stop.signal.aborted && isOutdated) {
        isOutdated = false
        const update = await readKey(key).then(
          (at) => (before: Current): Current => ({ key, at, problem: undefined, changedMs: changedMs(before, at) }),
          (error: unknown) => (before: Current): Current => ({ ...before, problem: messageOf(error) })
        )
        if (!stop.signal.aborted) set((before) => update(before.key === key ? before : empty))
        if (isOutdated) await wait(pauseMs)
      }
      isReading = false
    }
    const ignore = browser.listen((changes) => {
      if (changes !== undefined && !changes.some((change) => change.key === key)) return
      isOutdated = true
      void read()
    })
    if (key !== "") void read()
    return () => {
      stop.abort()
      ignore()
    }
  }, [key])
  return current.key === key ? current : empty
}
