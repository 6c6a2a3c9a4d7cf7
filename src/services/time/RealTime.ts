/**
 * Reads and waits in real time, even while a test uses fake timers. This module avoids the
 * functions of `node:timers`, because fake timers replace them. A module that is first imported
 * during such a test would keep the fakes for all later tests.
 */
import { scheduler } from "node:timers/promises"

/**
 * Taken from the prototype, because the fake timers of `node:test` replace `scheduler.wait` only on
 * the object itself.
 */
const wait: (ms: number, options: object) => Promise<void> = Object.getPrototypeOf(scheduler)?.wait ?? scheduler.wait

export const nowMs = (): number => process.uptime() * 1000

/** Waits for `ms` of real time. With `ref: false`, the wait doesn't keep the process alive. */
export const sleep = (ms: number, options: { readonly ref?: boolean } = {}): Promise<void> =>
  wait.call(scheduler, ms, options)

/** Waits for the next turn of the event loop. */
export const turn = (): Promise<void> => scheduler.yield()
