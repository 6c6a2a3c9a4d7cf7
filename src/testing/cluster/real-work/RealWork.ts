/**
 * Detects a program's real work, such as files, sockets and child processes, so that a simulated
 * clock can wait for it. Existing tests rely on this detection, but don't add cases to it: a test
 * marks other work with `realWork`.
 */
import * as Clock from "effect/Clock"
import * as Fiber from "effect/Fiber"
import { createHook } from "node:async_hooks"
import { subscribe, unsubscribe } from "node:diagnostics_channel"
import type { Socket } from "node:net"
import * as Handoffs from "../../../services/scheduling/Handoffs.ts"
import * as RealTime from "../../../services/time/RealTime.ts"
import { baseOf } from "../../../services/time/WatchedClock.ts"
import * as RealOperations from "./RealOperations.ts"
import { RealReaders } from "./RealReaders.ts"
import { RealServers } from "./RealServers.ts"
import { type HttpRequest, isEventStream, RealSockets } from "./RealSockets.ts"

export type AnyFiber = Fiber.Fiber<unknown, unknown>

/**
 * The longest real time for which detected work stops the clock, in milliseconds. There is a limit
 * because the work may itself be waiting for the clock.
 */
export const realWaitMsMax = 2000

export const warnOfLongWait = (name: string): void =>
  process.emitWarning(
    `The simulated clock has waited 2 seconds for ${name}, and goes on without it. `
      + "If the test depends on that part of the program, put it into TestCluster.realWork or titan.realWork, "
      + "or replace it with a fake."
  )

interface Shared {
  isUnseen: boolean
  readonly manualClocks: WeakSet<Clock.Clock>
}

/**
 * `titan-raft/promise` bundles a copy of this module. Both copies share their state through
 * `globalThis`, so that one clock doesn't take the other's timers for real work.
 */
const key = Symbol.for("titan/testing/RealWork")
const shared: Shared = Reflect.get(globalThis, key) ?? { isUnseen: false, manualClocks: new WeakSet() }
Object.defineProperty(globalThis, key, { value: shared, configurable: true })

/** Runs `begin`, and keeps the promises and timers that it creates from counting as real work. */
export const unseen = <A>(begin: () => A): A => {
  const before = shared.isUnseen
  shared.isUnseen = true
  try {
    return begin()
  } finally {
    shared.isUnseen = before
  }
}

/** The instances of Effect's own `TestClock` on which a cluster runs. */
export const manualClocks: Shared["manualClocks"] = shared.manualClocks

/**
 * Returns true for a `setImmediate` of a cluster from `TestCluster.make`. Such a cluster runs on
 * Effect's default scheduler, which calls `setImmediate` all the time.
 */
const isClusterTask = (type: string): boolean => {
  const clock = type === "Immediate" ? Fiber.getCurrent()?.getRef(Clock.Clock) : undefined
  return clock !== undefined && manualClocks.has(baseOf(clock))
}

/** Returns true for a resource that only carries an async context, and does no work. */
const isContext = (type: string): boolean => type === "effect/Fiber" || type === Handoffs.resourceType

/**
 * Returns true if a fiber is setting a long real timer, which is assumed to be a time limit. The
 * caller can then skip the stack trace. The trace would show whether a Node stream set the timer,
 * but the clock doesn't wait for a stream's long timers either.
 */
const isLimitOfFiber = ({ _idleTimeout: ms = 0 }: RealOperations.Resource): boolean =>
  ms >= RealOperations.limitMsMin && Fiber.getCurrent() !== undefined

/** Returns an operation that counts as working for `turns` turns of the event loop. */
const forTurns = ({ name }: RealOperations.Operation, turns: number): RealOperations.Operation => {
  let left = turns
  const wait = (): void => void unseen(() => RealTime.turn().then(() => --left === 0 || wait()))
  wait()
  return { name, state: () => left > 0 ? "working" : "ended" }
}

/** More `setImmediate` calls than this in a row, without other work, count as a polling loop. */
const immediatesMax = 100

/**
 * The sources of work that lasted so long that the clock no longer waits for them, each with the
 * real time at which it was last seen.
 */
export type Background = Map<unknown, number>

interface Options {
  /** Called for each new async resource or promise. Returns false if the clock must ignore it. */
  readonly onBegun?: (type: string) => boolean
  /** Called when work begins that the test has wrapped in `realWork`. */
  readonly onNamed?: () => void
  readonly onResolved?: () => void
  /**
   * Called when a real timer is created. Returns a `Claim`, which says when the clock must wait for
   * that timer, or `undefined` if the test itself has set the timer.
   */
  readonly claim?: () => RealOperations.Claim | undefined
  /**
   * Wraps the `Claim` of a new real timer, so that the clock doesn't wait for the timer while a
   * simulated sleep is due earlier than the timer.
   */
  readonly inOrder?: (claim: RealOperations.Claim) => RealOperations.Claim
  /** Returns whether the program is known to wait for something other than Titan. */
  readonly isAwaited?: () => boolean
  /** Returns whether a callback of the program may be waiting for server-sent events. */
  readonly isReading?: () => boolean
  /** Returns whether the test is advancing the clock with `adjust`. */
  readonly isAdjusting?: () => boolean
  readonly background?: Background
}

type Work = Pick<RealOperations.Operation, "name" | "source">

export class RealWork {
  readonly #options: Options
  readonly #operations = new Map<unknown, RealOperations.Operation>()
  readonly #named = new Set<object>()
  readonly #readers = new RealReaders()
  readonly #sockets = new RealSockets(
    () => this.#options.isAwaited?.() === true,
    () => this.#options.isReading?.() === true || (this.#options.isAdjusting?.() !== true && this.#readers.isReading())
  )
  readonly servers: RealServers = new RealServers(this.#sockets)
  /**
   * Makes the clock wait for the short timers that Node streams set. This doesn't apply while the
   * test calls `adjust`, because a stream may set timers forever.
   */
  readonly #streamClaim = RealOperations.claimWhile(() => this.#options.isAdjusting?.() !== true)
  readonly #background: Background
  /**
   * The clock's current wait for real work. `sources` collects the sources of all work seen during
   * the wait, because a loop in the program may alternate between several, such as a file and a
   * socket.
   */
  #wait: { readonly sinceMs: number; readonly sources: Background } | undefined
  #hasBegun = false
  #immediates = 0
  #isEnabled = false
  #seesCallbacks = false
  readonly #beginnings: ReturnType<typeof createHook>
  /**
   * A hook around Node's callbacks. It slows every fiber, so it is enabled only while there are
   * operations or sockets to watch.
   */
  readonly #callbacks = createHook({
    before: (id) => {
      this.#sockets.beforeCallback(id)
      this.servers.beforeCallback(id)
      const operation = this.#operations.get(id)
      if (operation?.endsWithCallback !== true) return
      this.#operations.delete(id)
      if (operation.laterTurns !== undefined) this.#add({}, forTurns(operation, operation.laterTurns))
      this.#sockets.scan()
    }
  })

  /**
   * Listeners for the diagnostics channels of `fetch`. Async hooks alone are not enough: `fetch`
   * compiles its parser before its first request, and no async resource shows that work.
   */
  readonly #channels = Object.entries({
    "undici:request:create": (message: unknown): void => {
      const { request } = message as { readonly request: HttpRequest }
      this.#add(request, { name: "fetch", state: () => request.aborted || request.completed ? "ended" : "working" })
    },
    "undici:request:headers": (message: unknown): void => {
      const { request, response } = message as { readonly request: HttpRequest; readonly response: { headers: object } }
      if (Object.values(response.headers).some(isEventStream)) this.#sockets.eventStreams.add(request)
    },
    "undici:client:sendHeaders": (message: unknown): void => {
      const { request, socket } = message as { readonly request: HttpRequest; readonly socket: Socket }
      this.#operations.delete(request)
      // Leave out a request for an upgrade, such as to a WebSocket, because it never completes.
      if (!Reflect.get(request, "upgrade")) this.#sockets.requests.set(socket, request)
    },
    ...this.servers.channels
  })

  constructor(options: Options = {}) {
    this.#options = options
    this.#background = options.background ?? new Map()
    const { onResolved } = options
    this.#beginnings = createHook({ init: this.#onInit, ...onResolved && { promiseResolve: onResolved } })
  }

  enable(): void {
    this.#isEnabled = true
    this.#beginnings.enable()
    for (const [name, listener] of this.#channels) subscribe(name, listener)
    this.#sockets.reset()
    this.#find()
  }

  disable(): void {
    this.#isEnabled = false
    this.#beginnings.disable()
    for (const [name, listener] of this.#channels) unsubscribe(name, listener)
    this.#operations.clear()
    this.servers.close()
    this.#watchCallbacks(false)
  }

  /**
   * Begins *named* work, which the test has wrapped in `realWork`. It holds the clock, without a
   * time limit, until the returned function is called.
   */
  beginNamed(): () => void {
    const end = (): void => void this.#named.delete(end)
    this.#named.add(end)
    this.renew()
    this.#options.onNamed?.()
    return end
  }

  get hasNamed(): boolean {
    return this.#isEnabled && this.#named.size > 0
  }

  /** Stops waiting for unfinished `realWork`, so that the cluster can close. */
  abandonNamed(): void {
    this.#named.clear()
  }

  readonly #onInit = (id: number, type: string, _: number, resource: RealOperations.Resource): void => {
    if (isContext(type) || shared.isUnseen || this.#options.onBegun?.(type) === false) return
    if (type === "PROMISE" || isClusterTask(type)) return
    if (type === "TickObject") return this.#readers.onTick(resource)
    if (type === "Timeout") return this.#add(id, this.#ofTimer(resource))
    // Scan the sockets now, because a server in this process may accept the new connection before
    // the next regular scan.
    if (type === "TCPCONNECTWRAP") this.#sockets.scan()
    const operation = RealOperations.of(type, resource)
    if (operation === undefined) return
    this.#immediates = type === "Immediate" ? this.#immediates + 1 : 0
    const isPolling = this.#immediates > immediatesMax
    this.#add(id, isPolling ? RealOperations.asPause(operation) : operation)
  }

  #ofTimer(timer: RealOperations.Resource): RealOperations.Operation | undefined {
    const ofProgram = this.#options.claim?.()
    const ofServer = this.servers.claim(timer)
    // Don't capture a stack trace for a fiber's time limit. Effect's `TestClock` sets such timers
    // very often, and a stack trace takes longer than a step of a Raft node.
    if ((ofProgram ?? ofServer) === undefined && isLimitOfFiber(timer)) {
      return RealOperations.ofTimer(timer, "a fiber", undefined)
    }
    const { isStream, place } = RealOperations.callerOf(this.#onInit)
    const ofSource = ofServer ?? (isStream ? this.#streamClaim : undefined)
    const claim: RealOperations.Claim | undefined = ofProgram && ofSource
      ? (...given) => ofProgram(...given) || ofSource(...given)
      : ofProgram ?? ofSource
    return RealOperations.ofTimer(timer, place, claim && (this.#options.inOrder?.(claim) ?? claim))
  }

  #add(id: unknown, operation: RealOperations.Operation | undefined): void {
    if (operation === undefined) return
    this.#operations.set(id, operation)
    this.#hasBegun = true
    this.#watchCallbacks(true)
  }

  #watchCallbacks(isNeeded: boolean): void {
    if (isNeeded === this.#seesCallbacks) return
    this.#seesCallbacks = isNeeded
    if (isNeeded) this.#callbacks.enable()
    else this.#callbacks.disable()
  }

  #find(): ReadonlyArray<Work> {
    if (!this.#isEnabled) return []
    const found = this.#sockets.scan().map((source): Work => ({ name: "data on a socket", source }))
    let awaitsCallback = false
    for (const [id, operation] of this.#operations) {
      const state = operation.state()
      if (state === "ended") this.#operations.delete(id)
      else awaitsCallback ||= operation.endsWithCallback === true
      if (state === "working") found.push(operation)
    }
    if (!awaitsCallback) this.#immediates = 0
    this.#watchCallbacks(awaitsCallback || found.length > 0 || !this.#sockets.isEmpty)
    return found
  }

  /** Returns the work under way, except work that the clock has given up on (`Background`). */
  #foreground(): ReadonlyArray<Work> {
    const found = this.#find()
    if (this.#background.size === 0) return found
    const nowMs = RealTime.nowMs()
    for (const { name, source = name } of found) if (this.#background.has(source)) this.#background.set(source, nowMs)
    for (const [source, seenMs] of this.#background) if (nowMs - seenMs > realWaitMsMax) this.#background.delete(source)
    return found.filter(({ name, source = name }) => !this.#background.has(source))
  }

  /**
   * Returns true if the program does real work or waits for a real timer, or has begun either since
   * the last call. The test is then not reported as hanging.
   */
  showsLife(): boolean {
    const hasBegun = this.#hasBegun && this.#background.size === 0
    this.#hasBegun = false
    return this.hasNamed || this.#foreground().length > 0 || hasBegun
      || [...this.#operations.values()].some(({ state }) => state() === "pause")
  }

  /** Restarts the time limit on waiting for real work, because the test has made progress. */
  renew(): void {
    this.#wait = undefined
  }

  /**
   * Returns true if the clock must wait for real work. Detected work that lasts for `realWaitMsMax`
   * becomes `Background` work, which the clock ignores.
   */
  holdsClock(): boolean {
    if (this.hasNamed) return true
    const found = this.#foreground()
    if (found.length === 0) {
      this.renew()
      return false
    }
    const nowMs = RealTime.nowMs()
    const { sinceMs, sources } = this.#wait ??= { sinceMs: nowMs, sources: new Map() }
    for (const { name, source = name } of found) sources.set(source, nowMs)
    if (nowMs - sinceMs < realWaitMsMax) return true
    for (const [source, seenMs] of sources) if (nowMs - seenMs < realWaitMsMax / 2) this.#background.set(source, nowMs)
    warnOfLongWait([...new Set(found.map(({ name }) => name))].join(" and "))
    this.renew()
    return false
  }
}
