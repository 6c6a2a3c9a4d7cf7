/**
 * Manages the long-lived connections of a page. A browser opens at most six HTTP/1.1 connections to
 * a server for all of its tabs and windows. So a hidden page closes its connections, and a visible
 * page reconnects regularly to let waiting pages in.
 */

/**
 * The reason why the page closed a connection. `hidden`: the page is no longer visible. `renewed`:
 * the page is letting other pages connect. `silent`: no data has arrived for too long.
 */
export type Closed = "hidden" | "renewed" | "silent"

/**
 * The time after which a page gives up a connection so that other pages can connect, in
 * milliseconds.
 */
const turnMs = 10_000

/** Waits until the user sees the page. Throws if `signal` aborts. */
export const untilVisible = (signal: AbortSignal): Promise<void> =>
  new Promise((resolve, reject) => {
    const done = () => {
      if (document.hidden && !signal.aborted) return
      document.removeEventListener("visibilitychange", done)
      signal.removeEventListener("abort", done)
      if (signal.aborted) reject(signal.reason)
      else resolve()
    }
    document.addEventListener("visibilitychange", done)
    signal.addEventListener("abort", done)
    done()
  })

export interface Connection {
  /** Aborts when the connection has to be closed. */
  readonly signal: AbortSignal
  /**
   * Returns why the connection was closed. It is `undefined` while the connection is open, and if
   * the caller's signal has aborted.
   */
  readonly closed: () => Closed | undefined
  /** Restarts the timeout for silence. Call it whenever data arrives. */
  readonly heard: () => void
  /** Closes the connection if it has been open for `turnMs`, so that other pages can connect. */
  readonly renew: () => void
  /** Closes the connection, and removes the timer and listeners. Always call it when done. */
  readonly release: () => void
}

/**
 * Returns a handle that closes a connection when the page is hidden, when `signal` aborts, or after
 * `silentMsMax` without data. Without that limit, a browser could wait for minutes after the
 * computer has slept or the server has lost power.
 */
export const open = (signal: AbortSignal, silentMsMax: number): Connection => {
  const stop = new AbortController()
  let closed: Closed | undefined
  let timer: ReturnType<typeof setTimeout> | undefined
  const close = (reason: Closed) => {
    if (stop.signal.aborted) return
    closed = reason
    stop.abort()
  }
  const endMs = performance.now() + turnMs
  const heard = () => {
    clearTimeout(timer)
    timer = setTimeout(() => close("silent"), silentMsMax)
  }
  const hidden = () => {
    if (document.hidden) close("hidden")
  }
  const aborted = () => stop.abort(signal.reason)
  document.addEventListener("visibilitychange", hidden)
  signal.addEventListener("abort", aborted)
  if (signal.aborted) aborted()
  heard()
  return {
    signal: stop.signal,
    closed: () => closed,
    heard,
    renew: () => {
      if (performance.now() >= endMs) close("renewed")
    },
    release: () => {
      stop.abort()
      clearTimeout(timer)
      document.removeEventListener("visibilitychange", hidden)
      signal.removeEventListener("abort", aborted)
    }
  }
}
