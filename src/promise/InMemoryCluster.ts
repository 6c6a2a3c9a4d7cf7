/**
 * The types of `serveInMemory`. They are kept apart from its code (`testing/InMemory.ts`), so that
 * importing them doesn't pull in the type declarations of Titan's test kit.
 */
import type { SharedOptions } from "../server/Options.ts"
import type * as Durations from "../services/options/Durations.ts"
import type { Abortable } from "./Runner.ts"
import type { ServeOptions } from "./Serve.ts"

/**
 * Options of `serveInMemory`. Without `log` or `logLevel`, nothing is logged.
 *
 * @category options
 * @since 0.2.0
 */
export interface InMemoryOptions
  extends SharedOptions, Pick<ServeOptions, "databases" | "log" | "logLevel" | "machines">
{
  /**
   * The seed for the random choices of the simulation, such as ids, delays and elections. Default:
   * 1.
   */
  readonly seed?: number | undefined
  /** The number of servers, which are named n1, n2 and so on. Default: 3. */
  readonly size?: number | undefined
  /** The date at which the clock starts. Default: 1970, or `Date.now()` with `tick`. */
  readonly startTime?: Date | number | string | undefined
  /**
   * Moves the test's fake timers whenever the clock moves: `vi.advanceTimersByTime` in Vitest, or
   * `(ms) => t.mock.timers.tick(ms)` in `node:test`. If it throws, `advance` rejects.
   *
   * The function must be synchronous. With `tick`, move time only with `clock.advance`.
   *
   * Prefer `clock.sleep` to fake timers, because fake timers move in steps of up to a minute. A
   * loop that waits for a fake timer runs only once in each step. If a callback does real input or
   * output and then waits for a fake timer, the test loses two real seconds.
   */
  readonly tick?: ((ms: number) => unknown) | undefined
}

/**
 * The simulated clock of a cluster in memory.
 *
 * @category models
 * @since 0.2.0
 */
export interface InMemoryClock {
  /** Returns the time as `Date.now()` does. */
  readonly now: () => number
  /**
   * Moves the clock, and waits for the work that becomes due. Idle time costs nothing.
   *
   * Advancing is fast while a majority of the servers is up, and none is paused or isolated.
   */
  readonly advance: (duration: Durations.Input) => Promise<void>
  /** Waits until the clock has advanced by `duration`. It doesn't move the clock itself. */
  readonly sleep: (duration: Durations.Input, options?: Abortable) => Promise<void>
}

/**
 * Lists the servers of a cluster in memory, and injects faults into them.
 *
 * @category models
 * @since 0.2.0
 */
export interface InMemoryServers {
  readonly ids: ReadonlyArray<string>
  /** Waits until there is a leader, and returns its id. */
  readonly leader: () => Promise<string>
  /** Ends a server. It loses everything that it has not synced to its disk. */
  readonly crash: (id: string) => Promise<void>
  readonly restart: (id: string) => Promise<void>
  /** Stops a server as SIGSTOP does, until `resume`. */
  readonly pause: (id: string) => Promise<void>
  readonly resume: (id: string) => Promise<void>
  /** Cuts a server off from the other servers, until `heal`. */
  readonly isolate: (id: string) => Promise<void>
  readonly heal: () => Promise<void>
}

/** The properties that `serveInMemory` returns in addition to those of a client. */
export interface InMemoryCluster<C> {
  readonly clock: InMemoryClock
  readonly servers: InMemoryServers
  /**
   * Runs work outside of the cluster, such as a request to another service. The simulated clock
   * doesn't jump ahead while `work` runs, so `work` must not wait for that clock.
   */
  readonly realWork: <A>(work: () => PromiseLike<A> | A) => Promise<A>
  /**
   * Returns a further client, which simulates another program. `kill` ends that client as a crash
   * would: its locks and jobs stay taken until their `ttl` is over. The signals of its work abort.
   */
  readonly connect: () => C & { readonly kill: () => void }
}
