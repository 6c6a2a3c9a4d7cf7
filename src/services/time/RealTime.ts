/**
 * Real time, also under the fake timers of a test. Those replace the exports of `node:timers`, and
 * a module that is first imported meanwhile would keep the fakes for all later tests.
 */
import { scheduler } from "node:timers/promises"

/** `node:test` replaces `scheduler.wait`, but not the method of its class. */
const wait: (ms: number, options: object) => Promise<void> = Object.getPrototypeOf(scheduler)?.wait ?? scheduler.wait

export const nowMs = (): number => process.uptime() * 1000

/** With `ref: false`, the process may end meanwhile. */
export const sleep = (ms: number, options: { readonly ref?: boolean } = {}): Promise<void> =>
  wait.call(scheduler, ms, options)

/** Waits for the next turn of the event loop. */
export const turn = (): Promise<void> => scheduler.yield()
