/**
 * Titan for programs without Effect: servers, the key-value store, job queues, limits and locks.
 *
 * A promise is rejected with the error that the Effect would fail with. `_tag` names the error
 * (`NoLeader`, `RevisionMismatch`, `OutcomeUnknown`, …), `outcome` says whether a write was
 * "not-applied" or is "unknown", and `message` says what to do. `statusCode` is the status with
 * which a web framework should answer.
 *
 * Errors that your work throws, and the reason of your signal, are passed on unchanged.
 *
 * `titan-raft/promise` is a bundle with its own copy of Effect. Run Node with
 * `--enable-source-maps` to see Titan's sources in stack traces. `NODE_COMPILE_CACHE=DIRECTORY`
 * shortens later starts.
 *
 * A program may also use `titan-raft` with its own Effect. Transactions, durations, `Redacted`
 * tokens and `instanceof` for errors work with both copies of Effect. If you bundle such a program,
 * pass tokens as text.
 *
 * @since 0.1.0
 */
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as RaftClientHttp from "./layers/client-protocol/RaftClientHttp.ts"
import { KeyValueClient } from "./layers/kv/KeyValueClient.ts"
import * as CachePromises from "./promise/Cache.ts"
import * as CircuitBreakerPromises from "./promise/CircuitBreaker.ts"
import * as Cron from "./promise/Cron.ts"
import { callSite, forCaller } from "./promise/Errors.ts"
import type { StateOptions } from "./promise/History.ts"
import type * as InMemory from "./promise/InMemoryCluster.ts"
import * as Locks from "./promise/Locks.ts"
import * as JobPromises from "./promise/Queue.ts"
import * as RateLimitPromises from "./promise/RateLimit.ts"
import * as Runner from "./promise/Runner.ts"
import type * as Serve from "./promise/Serve.ts"
import * as DatabasePromises from "./promise/sql/Database.ts"
import * as StateMachines from "./promise/StateMachines.ts"
import * as Store from "./promise/Store.ts"
import type { PlainMachine, State } from "./services/named-machines/PlainMachine.ts"
import type { RaftClient } from "./services/RaftClient.ts"

// ---- For applications

export {
  type Added,
  type AddOptions,
  type AsJson,
  type AttemptError,
  type Job,
  type JobError,
  type JobEvent,
  JobFailed,
  JobLost,
  JobNotFound,
  JobRunning,
  type JobSchedule,
  type JobState,
  type JobStep,
  JobTimedOut,
  type JobToAdd,
  type JobWorker,
  type Mismatch,
  PartlyAdded,
  QueueBusy,
  RetryLater,
  type SendOptions,
  type StepRetries,
  Unrecoverable
} from "./features/queue/JobQueue.ts"
export { DatabaseError } from "./features/sql/client/DatabaseError.ts"
export * as Txn from "./layers/kv/client/Txn.ts"
export type { Cache, CacheOptions } from "./promise/Cache.ts"
export { type CircuitBreaker, type CircuitBreakerOptions, CircuitOpen } from "./promise/CircuitBreaker.ts"
export type { CronPromises, ScheduledRun } from "./promise/Cron.ts"
export { Closed } from "./promise/Errors.ts"
export type { Steps } from "./promise/JobSteps.ts"
export type { AcquiredLock, HeldLock, PromiseLocks, WorkOptions } from "./promise/Locks.ts"
export type { DurableJob, JobWithSteps, Queue, QueueOptions, RunningJob, WorkflowJob } from "./promise/Queue.ts"
export type { RateLimit, RateLimitOptions, RateLimitResult } from "./promise/RateLimit.ts"
export type { Abortable, CloseOptions, HeldLease } from "./promise/Runner.ts"
export type { Database, OpenTransaction, Transaction } from "./promise/sql/Database.ts"
export type { StepDatabase, TransactionOf } from "./promise/sql/StepDatabase.ts"
export type { MachineClient } from "./promise/StateMachines.ts"
export type { PromiseStore } from "./promise/Store.ts"
export type { PromiseTypedStore, StandardSchema } from "./promise/TypedValues.ts"

// ---- For servers in a program, and their state machines

export type { StateOptions } from "./promise/History.ts"
export type { EmbeddedServer, LogLine, ServeOptions } from "./promise/Serve.ts"
export { HistoryError } from "./services/errors/HistoryError.ts"
export { dropEvents } from "./services/machine/subscriptions/DroppedEvents.ts"
export type { CommandContext } from "./services/named-machines/PlainContext.ts"
export { type PlainMachine, upgrade } from "./services/named-machines/PlainMachine.ts"

// ---- For tests

export type { InMemoryClock, InMemoryOptions, InMemoryServers } from "./promise/InMemoryCluster.ts"

// ---- Ways to get a client

/**
 * A client of the key-value store, its locks, elections and scheduled jobs. It keeps connections
 * until it is closed.
 *
 * **Details**
 *
 * `watch`, `watchRevisions` and `events` deliver the changes of all programs. They begin at the
 * call, not at the first `next()`. They miss no write that this client makes after the call,
 * because such writes wait until the watch has begun. `leaders`, `scan`, `jobs` and the `watch` of
 * a state machine begin at the first `next()`.
 *
 * `break`, `return()`, an aborted `signal` and `close` end an iterable at once; an abort and
 * `close` also reject a pending `next()`. If you wrap the iterable in an async generator, as
 * `Readable.map` does, ending the wrapper takes effect only after the next change. In that case,
 * call `return()` on the iterable yourself.
 *
 * @see {@link connect} for making one
 * @category models
 * @since 0.1.0
 */
export interface TitanClient extends Store.PromiseStore, Locks.PromiseLocks, AsyncDisposable {
  /** Scheduled jobs. Each scheduled run happens in only one of the programs that have the job. */
  readonly cron: Cron.CronPromises
  /** Returns a job queue, such as `titan.queue("emails", { attempts: 5 })`. */
  readonly queue: <A = JobPromises.Json, B = JobPromises.Json>(
    name: string,
    options?: JobPromises.QueueOptions<A>
  ) => JobPromises.Queue<A, B>
  /**
   * Makes a rate limit, which is shared by all programs that use this `name`. Example:
   * `titan.rateLimit("signups", { limit: 100, window: "1 minute" })`.
   */
  readonly rateLimit: (name: string, options: RateLimitPromises.RateLimitOptions) => RateLimitPromises.RateLimit
  /** Makes a cache, which is shared by all programs that use this `name`. */
  readonly cache: <A>(name: string, options: CachePromises.CacheOptions<A>) => CachePromises.Cache<A>
  /** Makes a circuit breaker, which is shared by all programs that use this `name`. */
  readonly circuitBreaker: (
    name: string,
    options?: CircuitBreakerPromises.CircuitBreakerOptions
  ) => CircuitBreakerPromises.CircuitBreaker
  /**
   * Returns a client of a state machine that the servers run beside the store, such as
   * `titan.machine("orders").propose({ item: "tea" })`. On a client from `connect`, pass the
   * machine's definition as the second argument. Without it, the servers refuse a command
   * that the machine's versions would read differently.
   */
  readonly machine: <M extends PlainMachine = PlainMachine>(name: string, machine?: M) => StateMachines.MachineClient<M>
  /** Returns a SQL database that the servers have in their option `databases`. */
  readonly database: (name: string) => DatabasePromises.Database
  /**
   * Ends waiting requests, watches and leases, and closes the connections. Aborts the signals of
   * work that holds locks, and gives it a second to end.
   *
   * With `finishWithin`, it first gives jobs and work under locks that much time to finish. During
   * that time, no new work begins, and requests still get answers. The signal of work under `elect`
   * aborts at once, and that work has the same time to end. A second call of `close` without
   * `finishWithin` ends all work at once.
   *
   * Waits for locks, elections, permits and barriers reject with `Closed` at once. If the work
   * under `elect` throws after the abort, `elect` rejects with `Closed`, which has the work's error
   * as its `cause`.
   *
   * A job or scheduled run that returns within a second of its abort counts as finished, unless its
   * code has accessed the property `signal`. Such code may have returned early because of the
   * abort. Work that ignores its `signal` keeps the process alive.
   *
   * If the cluster doesn't answer, `close` ends about three seconds after the abort, or five if it
   * has a completed job to store. Unreleased locks, leases and jobs end after their `ttl`.
   */
  readonly close: (options?: Runner.CloseOptions) => Promise<void>
  /**
   * Aborts when `close` is called. Work that never ends by itself, such as a loop under a lock,
   * should then stop.
   *
   * A job, step or scheduled run that returns after it has read `aborted` as true, has listened
   * for the abort, or has passed this signal to `AbortSignal.any`, counts as interrupted. Work that
   * stops because of a flag or signal that was made outside of it must throw.
   */
  readonly closing: AbortSignal
}

/** Builds a `TitanClient` whose methods run their effects in `runtime`. */
const clientOf = (
  runtime: ManagedRuntime.ManagedRuntime<KeyValueClient | RaftClient, unknown>,
  served?: StateMachines.Served,
  promises: Runner.Promises = Runner.make(runtime)
): TitanClient => {
  return {
    ...Store.make(promises),
    ...Locks.make(promises),
    cron: Cron.make(promises),
    queue: JobPromises.make(promises),
    rateLimit: RateLimitPromises.make(promises),
    cache: CachePromises.make(promises),
    circuitBreaker: CircuitBreakerPromises.make(promises),
    machine: StateMachines.make(promises, runtime, served),
    database: DatabasePromises.make(promises, runtime),
    close: promises.close,
    closing: promises.closing,
    [Symbol.asyncDispose]: promises.close
  }
}

/**
 * A client of the cluster behind `options.endpoints`.
 *
 * **Details**
 *
 * The client connects only when it is first used. It finds the leader and follows it. It sends
 * writes in a session, so that a write is applied once, whatever happens between the client and the
 * cluster. `await using titan = connect(…)` closes the client at the end of the block.
 *
 * **Example** (Writing, reading, and writing on condition)
 *
 * ```ts server
 * import { connect } from "titan-raft/promise"
 *
 * const titan = connect({ endpoints: ["http://127.0.0.1:7101", "http://127.0.0.1:7102"] })
 *
 * const { revision } = await titan.put("greeting", "hello")
 * const found = await titan.get("greeting")
 * console.log(found?.text()) // hello
 *
 * await titan.put("greeting", "hello again", { ifRevision: revision })
 * await titan.close()
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const connect = (options: RaftClientHttp.Options): TitanClient =>
  clientOf(ManagedRuntime.make(KeyValueClient.layer.pipe(Layer.provideMerge(RaftClientHttp.layer(options)))))

/**
 * A server in this program, which is also a client of its cluster.
 *
 * @see {@link serve} for starting one
 * @category models
 * @since 0.2.0
 */
export interface TitanServer extends TitanClient, Serve.EmbeddedServer {}

/**
 * Runs one server of a cluster in this program, and returns a client of the cluster.
 *
 * **Details**
 *
 * Resolves when the server listens. A new cluster has a leader a moment after all of its servers
 * have started. Requests wait 5 seconds for a leader. If this server leads, `close` first hands
 * over the leadership. The options are those of `Server.layer`.
 *
 * If another process has locked the data directory, `serve` waits up to 10 seconds for that process
 * to stop. It waits longer if that process has called `close`.
 *
 * If `heartbeatMs` is above 75 and you set no election timeout, the timeout becomes three to six
 * times `heartbeatMs`.
 *
 * For a test on the real clock, pass a temporary `directory` and `listen: false`. The server then
 * uses no port, so test files can run at the same time.
 *
 * **Gotchas**
 *
 * A server that stops by itself, for example because its disk has failed, does not end the program.
 * `stopped` then rejects.
 *
 * With `listen: false` and `tls`, create the program's HTTPS server with the same certificate and
 * CAs, and with `requestCert: true` and `rejectUnauthorized: false`. Titan checks the certificates
 * of the other servers. Close Titan before you close the HTTPS server.
 *
 * **Example** (A program that is one of three servers)
 *
 * ```ts no-run
 * import { serve } from "titan-raft/promise"
 *
 * const titan = await serve({
 *   id: "web1",
 *   peers: { web1: "http://127.0.0.1:7101", web2: "http://127.0.0.1:7102", web3: "http://127.0.0.1:7103" },
 *   directory: "data"
 * })
 * titan.stopped.catch(() => process.exit(1))
 *
 * await titan.put("greeting", "hello")
 * process.once("SIGTERM", () => titan.close({ finishWithin: "30 seconds" }))
 * ```
 *
 * **Example** (Sharing a port with the program's own routes)
 *
 * With Express, use `app.use(titan.handler)` before other middleware. With other frameworks, pass
 * their server to `titan.attach`. A shared port needs `tokens`, because visitors reach Titan's
 * paths there without your login. Several servers that share their ports also need `tls`.
 *
 * ```ts no-run
 * import { createServer } from "node:http"
 * import { serve } from "titan-raft/promise"
 *
 * const peers = { web1: "http://127.0.0.1:3000" }
 * const titan = await serve({ id: "web1", peers, directory: "data", listen: false, tokens: "tokens" })
 *
 * const server = createServer((request, response) =>
 *   titan.handler(request, response, async () => {
 *     const visits = await titan.nextId("visits")
 *     response.end(`visit ${visits}`)
 *   })
 * )
 * server.listen(3000, "127.0.0.1")
 * ```
 *
 * @see {@link connect} for a client of servers elsewhere
 * @category constructors
 * @since 0.2.0
 */
export const serve = async (
  options: Serve.ServeOptions | Serve.WithDataDir
): Promise<TitanServer> => {
  const site = callSite()
  // The server's code is loaded only now, so that programs with only a client start faster.
  const { start } = await import("./promiseServers.ts")
  const fail = (error: unknown): never => {
    throw options?.signal?.aborted === true && error === options.signal.reason ? error : forCaller(error, site)
  }
  const { onClosing, runtime, server } = await start(options).catch(fail)
  const stopped = server.stopped.catch(fail)
  // The server logs why it has stopped, so a program does not have to handle the rejection.
  stopped.catch(() => {})
  const client = clientOf(runtime, options.machines)
  client.closing.addEventListener("abort", onClosing)
  return { ...client, ...server, stopped }
}

/**
 * Resolves with the state that the machine `name` had at a moment, converted to its newest version.
 * It needs only the cluster's archive: it reads the last snapshot before that moment, and runs
 * `apply` on the commands in between.
 *
 * **Details**
 *
 * Rejects with a `HistoryError` if the archive doesn't cover the moment, or if the log shows that
 * the servers had another `apply`.
 *
 * **Example** (A counter at the end of 3 March)
 *
 * ```ts no-run
 * import { stateAt } from "titan-raft/promise"
 *
 * const counter = { initial: { visits: 0 }, apply: (state: { visits: number }) => ++state.visits }
 *
 * const { visits } = await stateAt("counter", counter, { archive: "archive", at: "2027-03-03T23:59:59.999+01:00" })
 * console.log(visits)
 * ```
 *
 * @category running
 * @since 0.8.0
 */
export const stateAt = async <M extends PlainMachine>(
  name: string,
  machine: M,
  options: StateOptions
): Promise<State<M>> => {
  const site = callSite()
  const servers = await import("./promiseServers.ts")
  return await servers.stateAt(name, machine, options).catch((error: unknown) => {
    throw options.signal?.aborted === true ? options.signal.reason : forCaller(error, site)
  }) as State<M>
}

/**
 * A client of a cluster in memory, with the clock and the servers of that cluster.
 *
 * @see {@link serveInMemory} for starting one
 * @category models
 * @since 0.2.0
 */
export interface TitanInMemory extends TitanClient, InMemory.InMemoryCluster<TitanClient> {}

/**
 * Runs a cluster in memory for a test, on a simulated clock, and returns a client of it.
 *
 * **Details**
 *
 * Simulated time passes when the test calls `clock.advance`. It also passes by itself, for up to a
 * minute, while the test awaits a call of the client. The same seed gives the same run. `close`
 * ends all clients and servers, and rejects if a server has broken a rule of Raft or has stopped
 * with a defect.
 *
 * **Gotchas**
 *
 * `Date.now()` and `setTimeout` don't follow the simulated clock, unless the test has fake timers
 * and passes the option `tick`.
 *
 * **Example** (A job runs after 30 days, although the leader crashes)
 *
 * ```ts
 * import { serveInMemory } from "titan-raft/promise"
 *
 * const titan = await serveInMemory()
 * const reminders = titan.queue<string>("reminders")
 * const sent: Array<string> = []
 * void reminders.work((to) => sent.push(to))
 * await reminders.add("ada@example.org", { delay: "30 days" })
 *
 * await titan.servers.crash(await titan.servers.leader())
 * await titan.clock.advance("30 days")
 * console.log(sent) // => ["ada@example.org"]
 * await titan.close()
 * ```
 *
 * @category constructors
 * @since 0.2.0
 */
export const serveInMemory = async (options: InMemory.InMemoryOptions = {}): Promise<TitanInMemory> => {
  const site = callSite()
  const { loadInMemory } = await import("./promiseServers.ts")
  const { start } = await loadInMemory()
  return start(options, (runtime, promises) => clientOf(runtime, options.machines, promises))
    .catch((error: unknown) => Promise.reject(forCaller(error, site)))
}
