/**
 * Decides whether one of Node's asynchronous resources, such as a file request or a timer, is doing
 * *real work*: work outside the simulation, for which a test's simulated clock must wait.
 */

/** The fields of Node's async resources that this module reads. Each kind has only some of them. */
export interface Resource {
  readonly hasRef?: () => boolean | undefined
  readonly ondone?: unknown
  readonly args?: ReadonlyArray<unknown>
  readonly buffer?: unknown
  readonly _destroyed?: boolean
  readonly _idleTimeout?: number
  readonly _repeat?: number | null
}

export interface Operation {
  /** Describes the operation in warnings, such as "a file". */
  readonly name: string
  /**
   * Identifies the origin of the operation, such as a child process. Once the clock has given up
   * waiting for one operation, it ignores the others with the same `source`. Default: `name`.
   */
  readonly source?: object
  readonly endsWithCallback?: boolean
  /** How many more turns of the event loop the work lasts after its callback has run. */
  readonly laterTurns?: number
  /**
   * Returns the current state. Only "working" stops the simulated clock. "pause" lets the clock
   * run, but suppresses the warning about a test that hangs.
   */
  readonly state: () => "working" | "pause" | "idle" | "ended"
}

/**
 * A function that returns true while the program under test waits for a certain real timer, whose
 * length is `ms`. The simulated clock then waits for that timer too.
 */
export type Claim = (ms: number, isInterval: boolean) => boolean

/**
 * A timer of at least this many milliseconds is assumed to be a time limit or a heartbeat, so
 * `claimWhile` doesn't make the clock wait for it.
 */
export const limitMsMin = 1000

/** Returns a `Claim` that makes the clock wait for short one-shot timers while `isWaiting()`. */
export const claimWhile = (isWaiting: () => boolean): Claim => (ms, isInterval) =>
  !isInterval && ms < limitMsMin && isWaiting()

/** A real timer longer than this doesn't suppress the warning about a test that hangs. */
const pauseMsMax = 4000

const testRunner = /node:internal\/test_runner|node_modules[\\/]@?(?:vitest|jest|mocha|ava)\b/

interface Caller {
  readonly place: string
  /**
   * True if the call came from the program's code while a Node stream was asking it to produce or
   * take a chunk.
   */
  readonly isStream: boolean
}

const isStreamFrame = (frame: NodeJS.CallSite): boolean =>
  /^node:internal\/streams\/(?:from|writable)$/.test(frame.getFileName() ?? "")
  || (frame.getFileName() === "node:internal/streams/readable" && frame.getMethodName() === "read")

/** Returns the place in the program that made the Node call which triggered `hook`. */
export const callerOf = (hook: (...given: Array<never>) => void): Caller => {
  const site: { stack?: unknown } = {}
  const { prepareStackTrace } = Error
  // Take the raw frames, because formatting them with a test runner's source maps takes
  // milliseconds.
  Error.prepareStackTrace = (_, frames) => frames
  Error.captureStackTrace(site, hook)
  const frames: ReadonlyArray<NodeJS.CallSite> = Array.isArray(site.stack) ? site.stack : []
  Error.prepareStackTrace = prepareStackTrace
  const place = frames.filter((frame) => frame.getFileName())
    .map((frame) => `${frame.getFileName()}:${frame.getLineNumber()}`)
    .find((one) => !one.startsWith("node:") || testRunner.test(one))
  return { place: place ?? "an unknown place", isStream: frames.some(isStreamFrame) }
}

/**
 * Returns the operation for a real timer that was set at `place`. The clock doesn't wait for a
 * timer without a `claim`. Such a timer belongs to the test, which may use it as a time limit or to
 * poll the simulated clock.
 */
export const ofTimer = (timer: Resource, place: string, claim: Claim | undefined): Operation | undefined => {
  if (testRunner.test(place)) return undefined
  const state: Operation["state"] = () => {
    const { _destroyed: isOver, _idleTimeout: ms = 0, _repeat: repeat } = timer
    if (isOver === true || timer.hasRef?.() !== true || ms > pauseMsMax) return "ended"
    const isInterval = typeof repeat === "number"
    if (claim?.(ms, isInterval) === true) return "working"
    if (!isInterval) return "pause"
    return claim === undefined ? "ended" : "idle"
  }
  return { name: `a timer of ${place}`, state }
}

export const asPause = (operation: Operation): Operation => ({
  ...operation,
  state: () => operation.state() === "ended" ? "ended" : "pause"
})

const request = (name: string, isAtWork = (): boolean => true): Operation => ({
  name,
  endsWithCallback: true,
  state: () => isAtWork() ? "working" : "ended"
})

const compression = (stream: WeakRef<Resource>): Operation => ({
  name: "compression",
  state: () => {
    const handle = stream.deref()
    if (handle === undefined) return "ended"
    return handle.buffer ? "working" : "idle"
  }
})

/**
 * Returns the operation for a resource, or `undefined` if this function doesn't track its type.
 * `type` is the name that `async_hooks` has for the resource.
 */
export const of = (type: string, resource: Resource): Operation | undefined => {
  const isReferenced = (): boolean => resource.hasRef?.() === true
  switch (type) {
    case "FSREQCALLBACK":
    case "FSREQPROMISE":
    case "FILEHANDLECLOSEREQ":
      return request("a file")
    case "GETADDRINFOREQWRAP":
    case "GETNAMEINFOREQWRAP":
    case "QUERYWRAP":
    case "TCPCONNECTWRAP":
    case "PIPECONNECTWRAP":
      return request("a new connection")
    case "PROCESSWRAP":
      // After the process ends, its pipes need three more turns of the event loop: to deliver their
      // data, to end and to close. No async resource shows that work.
      return { ...request("a child process", isReferenced), source: resource, laterTurns: 3 }
    case "WORKER":
      return { ...request("a worker thread", isReferenced), source: resource }
    case "ZLIB":
      return compression(new WeakRef(resource))
    case "Immediate":
      return request("setImmediate", isReferenced)
    default:
      // The resource types of `node:crypto` end in "REQUEST". Synchronous calls create such a
      // resource too, but without the callback `ondone`.
      return type.endsWith("REQUEST") ? request("cryptography", () => resource.ondone !== undefined) : undefined
  }
}
