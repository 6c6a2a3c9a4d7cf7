/** Tells for each kind of Node's asynchronous resources when it is at work. */

/** The fields that Node's resources have, depending on their kind. */
export interface Resource {
  readonly hasRef?: () => boolean | undefined
  readonly ondone?: unknown
  readonly buffer?: unknown
  readonly _destroyed?: boolean
  readonly _idleTimeout?: number
  readonly _repeat?: number | null
}

export interface Operation {
  /** Such as "a file". */
  readonly name: string
  /** Operations with the same source become background work together. Default: the name. */
  readonly source?: object
  readonly endsWithCallback?: boolean
  /** A `pause` doesn't stop the clock, but explains why a test does nothing. */
  readonly state: () => "working" | "pause" | "idle" | "ended"
}

/** Timers of this length are taken for time limits, in milliseconds. */
const limitMsMin = 1000

/** A longer timer is no reason to keep silent about a test that hangs. */
const pauseMsMax = 4000

const testRunner = /node:internal\/test_runner|node_modules[\\/]@?(?:vitest|jest|mocha|ava)\b/

/** Returns the place that has called Node, which has called `hook`. */
const callerOf = (hook: (...given: Array<never>) => void): string => {
  const site: { stack?: string } = {}
  const { prepareStackTrace } = Error
  // The source maps of a test runner take milliseconds.
  Error.prepareStackTrace = (_, frames) =>
    frames.filter((frame) => frame.getFileName())
      .map((frame) => `${frame.getFileName()}:${frame.getLineNumber()}`)
      .find((place) => !place.startsWith("node:") || testRunner.test(place))
  Error.captureStackTrace(site, hook)
  const { stack = "an unknown place" } = site
  Error.prepareStackTrace = prepareStackTrace
  return stack
}

/** `isServing` tells whether a server of this process owes an answer, which any timer may delay. */
export const ofTimer = (
  timer: Resource,
  hook: Parameters<typeof callerOf>[0],
  isServing: (() => boolean) | undefined
): Operation | undefined => {
  const caller = callerOf(hook)
  if (testRunner.test(caller)) return undefined
  const state: Operation["state"] = () => {
    const { _destroyed: isOver, _idleTimeout: ms = 0, _repeat: repeat } = timer
    if (isOver === true || timer.hasRef?.() !== true || ms > pauseMsMax) return "ended"
    if (isServing?.() === true) return "working"
    if (typeof repeat === "number") return "ended"
    return ms < limitMsMin ? "working" : "pause"
  }
  return { name: `a timer of ${caller}`, state }
}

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

/** `type` is the name that `async_hooks` has for the resource. */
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
      return { ...request("a child process", isReferenced), source: resource }
    case "WORKER":
      return { ...request("a worker thread", isReferenced), source: resource }
    case "ZLIB":
      return compression(new WeakRef(resource))
    case "Immediate":
      return request("setImmediate", isReferenced)
    default:
      // Synchronous calls of `node:crypto` make such a resource, too, but without a callback.
      return type.endsWith("REQUEST") ? request("cryptography", () => resource.ondone !== undefined) : undefined
  }
}
