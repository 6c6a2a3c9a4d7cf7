/** Keeps an answer of the server up to date while the page is visible. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks"
import type { Live } from "../../../server/ui/jobs/Messages.ts"
import { json, type RequestFailed, toFailure } from "./Requests.ts"

interface Answer<A> {
  readonly path: string
  readonly data?: A
  readonly problem?: RequestFailed
  /** The clock of the server minus the clock of the browser. */
  readonly aheadMs: number
}

export interface Polled<A> {
  /** `undefined` until the first answer for this path. */
  readonly data: A | undefined
  /** Why the data may be outdated, or `undefined`. */
  readonly problem: RequestFailed | undefined
  readonly aheadMs: number
  /** Polls again without waiting for the pause to end. Call it after a change. */
  readonly refresh: () => void
}

const pauseMs = 1000

/** The pause is at least this multiple of the last request's duration, to spare a busy server. */
const restFactor = 5

const whenVisible = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    if (!document.hidden) return resolve()
    document.addEventListener("visibilitychange", () => resolve(), { once: true, signal })
  })

/** Asks for `path`, which begins after `/ui/`, once a second. */
export const usePolled = <A extends Live>(path: string): Polled<A> => {
  const [answer, set] = useState<Answer<A>>({ path, aheadMs: 0 })
  const wake = useRef<() => void>(() => undefined)
  useEffect(() => {
    const stop = new AbortController()
    const { signal } = stop
    const ask = async (tag: string) => {
      const since = tag === "" ? "" : `${path.includes("?") ? "&" : "?"}since=${tag}`
      const found = await json<A | { readonly isUnchanged: true }>(`${path}${since}`)
      if (signal.aborted) return tag
      if (found.isUnchanged === true) {
        set((before) => before.problem === undefined ? before : { path, aheadMs: before.aheadMs, ...kept(before) })
        return tag
      }
      set({ path, data: found, aheadMs: found.timeMs - Date.now() })
      return found.tag
    }
    const run = async () => {
      for (let tag = ""; !signal.aborted;) {
        const begin = performance.now()
        try {
          tag = await ask(tag)
        } catch (error) {
          if (!signal.aborted) {
            set((before) => ({ path, aheadMs: before.aheadMs, ...kept(before), problem: toFailure(error) }))
          }
        }
        const restMs = Math.max(pauseMs, restFactor * (performance.now() - begin))
        await new Promise<void>((resolve) => {
          wake.current = resolve
          setTimeout(resolve, restMs)
        })
        await whenVisible(signal)
      }
    }
    const kept = (before: Answer<A>) => before.path === path && before.data !== undefined ? { data: before.data } : {}
    void run()
    return () => stop.abort()
  }, [path])
  const refresh = useCallback(() => wake.current(), [])
  const isCurrent = answer.path === path
  return {
    data: isCurrent ? answer.data : undefined,
    problem: isCurrent ? answer.problem : undefined,
    aheadMs: answer.aheadMs,
    refresh
  }
}

/** Returns the clock of the server, and renders again each second. */
export const useServerTime = (aheadMs: number): number => {
  const [nowMs, set] = useState(() => Date.now())
  useEffect(() => {
    const timer = setInterval(() => set(Date.now()), 1000)
    return () => clearInterval(timer)
  }, [])
  return nowMs + aheadMs
}
