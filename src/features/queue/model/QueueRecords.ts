/**
 * Encodes and decodes the values of a queue's keys. Other versions of Titan read and write the same
 * values, so the formats must stay compatible.
 */
import * as Result from "effect/Result"
import { Buffer } from "node:buffer"
import { isLocal } from "../../../services/machine/encoding/Reply.ts"
import { areValid, type JobHeader, type StoredOptions } from "./Job.ts"
import type { JobRef, Work } from "./JobCommands.ts"
import { headerBytesMax } from "./Limits.ts"
import type { JobWorker } from "./WorkerName.ts"

/**
 * Encodes a header as `[attempts, payloadBytes, isCustomId, maxAttempts, time, options, detail]`,
 * without unneeded parts at the end. For a delayed job, `time` is its delay and `detail` the error
 * of its last attempt. For a running job, they are its start and its progress.
 */
export const encodeHeader = (header: JobHeader, timeMs?: number, detail?: unknown): string => {
  const { attempts, payloadBytes, isCustomId, maxAttempts, options } = header
  const head = `[${attempts},${payloadBytes},${isCustomId ? 1 : 0},${maxAttempts}`
  if (detail !== undefined) return `${head},${timeMs ?? 0},${JSON.stringify([options ?? null, detail]).slice(1)}`
  if (options !== undefined) return `${head},${timeMs ?? 0},${JSON.stringify(options)}]`
  return timeMs === undefined ? `${head}]` : `${head},${timeMs}]`
}

const decoder = new TextDecoder()

export const textOf = (value: Uint8Array | undefined): string => decoder.decode(value)

/**
 * Returns the `detail` of a header: the error of a delayed job, or the progress of a running one.
 */
export const readDetail = (value: Uint8Array): unknown => JSON.parse(textOf(value))[6]

/**
 * A header with a time: the delay of a delayed job, or the start of a running one. Earlier versions
 * write 0 or nothing for the time.
 */
export interface TimedHeader {
  readonly header: JobHeader
  readonly timeMs: number | undefined
}

const plain = String.raw`"(?:[^"\\]|\\.)*"|[^"{}[\]]`

/**
 * Matches the parts of a header before its `detail`, which can be long and deeply nested. The
 * pattern allows two levels of objects in the options.
 */
const headerPattern = new RegExp(
  String.raw`^\[(\d+),(\d+),([01]),(null|[\d.e+-]+)(?:,([\d.e+-]+)(?:,(\{(?:${plain}|\{(?:${plain})*\})*\}))?)?`,
  "s"
)

const parseOptions = (text: string | undefined): StoredOptions | undefined => {
  try {
    const options: StoredOptions | undefined = text === undefined ? undefined : JSON.parse(text)
    return options !== undefined && areValid(options) ? options : undefined
  } catch {
    return undefined
  }
}

/**
 * Converts a limit on attempts to a safe integer. `PersistedQueue` allows any number, even
 * `Infinity`, which earlier versions write as `null`.
 */
export const wholeAttempts = (max: number): number =>
  max < Number.MAX_SAFE_INTEGER ? Math.max(0, Math.ceil(max)) : Number.MAX_SAFE_INTEGER

/** Decodes a header. It never throws, because a damaged one must not block the jobs behind it. */
export const decodeTimed = (value: Uint8Array): TimedHeader => {
  const head = textOf(value.length > headerBytesMax ? value.subarray(0, headerBytesMax) : value)
  const [, attempts = 0, payloadBytes = 0, isCustomId, maxAttempts = 0, time, text] = headerPattern.exec(head) ?? []
  const options = parseOptions(text)
  const header = {
    attempts: Number(attempts),
    payloadBytes: Number(payloadBytes),
    isCustomId: isCustomId === "1",
    maxAttempts: wholeAttempts(Number(maxAttempts))
  }
  return {
    header: options === undefined ? header : { ...header, options },
    timeMs: time === undefined ? time : Number(time)
  }
}

export const decodeHeader = (value: Uint8Array): JobHeader => decodeTimed(value).header

/**
 * The form of a header inside the record of a failed or completed job. The field names and their
 * order in `toJson` are part of the stored format.
 */
type HeaderJson = ReturnType<typeof toJson>

const toJson = ({ attempts, isCustomId, maxAttempts, options, payloadBytes }: JobHeader) => (
  { attempts, elementBytes: payloadBytes, isCustomId, maxAttempts, terms: options }
)

const fromJson = ({ attempts, elementBytes, isCustomId, maxAttempts, terms }: HeaderJson): JobHeader => (
  { attempts, payloadBytes: elementBytes, isCustomId, maxAttempts, options: terms }
)

export const encodeFailure = (header: JobHeader, error: string): string => JSON.stringify({ ...toJson(header), error })

/**
 * The last words of the error message of a job that has failed because of a child. They are part of
 * the stored format, because nothing else marks such a failure.
 */
const childErrorSuffix = "below it has failed"

/**
 * Returns the error of a parent that fails because of a child. It only names the child. Clients
 * that may read the child's queue add the child's own error.
 */
export const encodeChildError = ({ id, queue }: JobRef): string =>
  `job ${JSON.stringify(id)} of queue ${JSON.stringify(queue)} ${childErrorSuffix}`

interface Failure {
  readonly header: JobHeader
  readonly error: string
  readonly reason: "AttemptFailed" | "ChildFailed"
}

/**
 * Decodes the record of a job that has failed for good. The job's payload is stored separately,
 * below `jobs`.
 */
export const decodeFailure = (value: Uint8Array): Failure => {
  const json = JSON.parse(textOf(value))
  const isFromChild = typeof json.error === "string" && json.error.endsWith(childErrorSuffix)
  return { header: fromJson(json), error: json.error, reason: isFromChild ? "ChildFailed" : "AttemptFailed" }
}

/** The content of the record of a completed job. Earlier versions ignore it. */
export interface Kept {
  /** The result of the job, as JSON. */
  readonly result: string
  /** The payload of the job, as JSON. */
  readonly payload: string
  readonly header: JobHeader
}

/** The outcome of a job, and the time of its end in milliseconds since 1970. */
export interface End {
  readonly type: "completed" | "failed"
  readonly at: number
  readonly kept?: Kept | undefined
}

/**
 * Encodes the record of a completed job. The JSON of the result and the payload is copied without
 * being parsed.
 */
export const encodeKept = (at: number, result: Uint8Array, payload: Uint8Array, header: JobHeader): Uint8Array => {
  const end = `,${JSON.stringify(toJson(header))}]`
  const parts = [`completed ${at} [`, result, ",", payload.length === 0 ? "null" : payload, end]
  return Buffer.concat(parts.map((part) => typeof part === "string" ? Buffer.from(part) : part))
}

export const encodeOutcome = (type: End["type"], at: number): string => `${type} ${at}`

/** Returns the outcome and its time, without reading the rest. */
export const decodeOutcome = (value: Uint8Array): End => {
  const [type, at] = textOf(value.subarray(0, 32)).split(" ")
  return { type: type === "failed" ? "failed" : "completed", at: Number(at) }
}

const [backslash, quote, comma, openArray, closeArray, openObject, closeObject] = Buffer.from("\\\",[]{}")

/**
 * Returns the position of the comma after the JSON value that starts at `from`. It scans the bytes,
 * because parsing and encoding the value again would lose digits of large numbers.
 */
const endOfJson = (value: Uint8Array, from: number): number => {
  let at = from
  let depth = 0
  let isText = false
  for (; at < value.length; at++) {
    const byte = value[at]
    if (byte === backslash) at++
    else if (byte === quote) isText = !isText
    else if (isText) continue
    else if (byte === comma && depth === 0) break
    else if (byte === openArray || byte === openObject) depth++
    else if (byte === closeArray || byte === closeObject) depth--
  }
  return at
}

const startOfKept = (value: Uint8Array): number => value.indexOf("[".charCodeAt(0)) + 1

/** Returns the JSON of the result, the payload and the header, if the record has them. */
const splitKept = (value: Uint8Array): Readonly<Record<keyof Kept, string>> | undefined => {
  const start = startOfKept(value)
  if (start === 0) return undefined
  const first = endOfJson(value, start)
  const second = endOfJson(value, first + 1)
  const text = (from: number, to: number): string => textOf(value.subarray(from, to))
  return { result: text(start, first), payload: text(first + 1, second), header: text(second + 1, -1) }
}

export const decodeEnd = (value: Uint8Array): End => {
  const kept = splitKept(value)
  return {
    ...decodeOutcome(value),
    ...(kept && { kept: { ...kept, header: fromJson(JSON.parse(kept.header) ?? {}) } })
  }
}

const isFlat = (value: unknown, levels: number): boolean =>
  typeof value !== "object" || value === null
  || (levels > 0 && !Object.hasOwn(value, "toString") && Object.values(value).every((one) => isFlat(one, levels - 1)))

/**
 * Returns the header of a job that has ended, unless it is damaged, or nested so deeply that it
 * could overflow the stack.
 */
export const decodeIfSound = (type: End["type"], value: Uint8Array): JobHeader | undefined => {
  try {
    const json = JSON.parse(type === "failed" ? textOf(value) : splitKept(value)?.header ?? "null")
    return json !== null && isFlat(json, 3) ? fromJson(json) : undefined
  } catch (cause) {
    if (isLocal(cause)) throw cause
    return undefined
  }
}

/** Returns the record of a completed job without its payload and header. */
export const withoutPayload = (value: Uint8Array): Uint8Array => {
  const start = startOfKept(value)
  return start === 0 ? value : Buffer.concat([value.subarray(0, endOfJson(value, start)), Buffer.from(",null,{}]")])
}

/** Returns the JSON of the result in a record, if it has one. */
export const resultOf = (value: Uint8Array): Uint8Array | undefined => {
  const start = startOfKept(value)
  return start === 0 ? undefined : value.subarray(start, endOfJson(value, start))
}

/**
 * Records the order in which the jobs of one debounce key run (`DebounceOrder.ts`). Each field
 * names a job by the digits at the end of its id, or is empty.
 */
export interface SeriesOrder {
  /** The job that has run last. */
  readonly last: string
  /**
   * The job that was most recently put back into the queue, after it had been held back because
   * another job of the key was running.
   */
  readonly next: string
}

export const encodeOrder = ({ last, next }: SeriesOrder): string => `${last} ${next}`

export const decodeOrder = (value: Uint8Array | undefined): SeriesOrder => {
  const [, last = "", next = ""] = /^(\d{16})? (\d{16})?$/.exec(textOf(value?.subarray(0, 64))) ?? []
  return { last, next }
}

/** The only worker of a queue, which gets jobs without asking. */
export type Receiver = Pick<Work, "worker" | "capacity" | "attempts">

export const encodeReceiver = ({ attempts, capacity, worker }: Receiver): string => `${worker} ${capacity} ${attempts}`

export const decodeReceiver = (text: string): Receiver | undefined => {
  const [, worker, capacity, attempts] = /^(\S+) (\d+) (\d+)$/.exec(text) ?? []
  return worker === undefined ? undefined : { worker, capacity: Number(capacity), attempts: Number(attempts) }
}

/** Returns the worker's name in an encoded `Receiver`, even if the rest of the text is damaged. */
export const workerOfReceiver = (text: string): string => text.slice(0, Math.max(0, text.indexOf(" ")))

export const encodeHost = (pid: number, host: string): string => `${pid} ${host}`

export const decodeHost = (value: Uint8Array | undefined): Omit<JobWorker, "label"> => {
  const [, pid, host] = /^(\d+) (.*)$/s.exec(textOf(value)) ?? []
  return { host, pid: pid === undefined ? pid : Number(pid) }
}

/**
 * Returns true if an idle worker of an earlier version has no job yet. The value of its key below
 * `idle` has a single line until the worker gets a job.
 */
export const isAsleep = (idle: Uint8Array): boolean => !idle.includes(10)

export const givesTurns = (coordinator: Uint8Array | undefined): boolean => textOf(coordinator).endsWith(" groups")

/**
 * Encodes a *turn*, the right of a job in a group to run (`GroupRules.ts`). The value is the job's
 * place in its group, followed by `borrowed` if the turn was given under a worker's `groupLimit`
 * instead of the job's own.
 */
export const encodeTurn = (place: string, isBorrowed: boolean): string => isBorrowed ? `${place} borrowed` : place

export const decodeTurn = (value: Uint8Array | undefined) => {
  const text = textOf(value?.subarray(0, 64))
  return { place: /^[+~]?[\d-]{23,28}(?= |$)/.exec(text)?.[0], isBorrowed: text.endsWith(" borrowed") }
}

/**
 * Encodes a *mark*, which records that a job is running again after a crash (`CrashRules.ts`).
 * `company` is "together" if other such jobs may run in its process, and otherwise "apart".
 * `running` is the job's key below `running`.
 */
export const encodeMark = (company: string, running: string): string => `${company} ${running}`

export const decodeMark = (value: Uint8Array) => {
  const [, company, running = ""] = /^(\w+) (.*)$/s.exec(textOf(value)) ?? []
  return { company, running }
}

/** A number of jobs that have begun, with the revision or time of the latest of these starts. */
export type Starts = readonly [at: number, count: number]

/**
 * The job starts that count towards a rate limit. `fresh` ones are listed by revision. Once the
 * leader has given them a time, they move to `timed`.
 */
export type RateWindow = Readonly<Record<"fresh" | "timed", ReadonlyArray<Starts>>>

export const encodeWindow = ({ fresh, timed }: RateWindow): string =>
  [fresh, timed].map((list) => list.map((starts) => starts.join(":")).join(" ")).join("\n")

const startsIn = (text: string = ""): ReadonlyArray<Starts> =>
  Array.from(text.matchAll(/(\d{1,16}):(\d{1,16})/g), ([, at, count]) => [Number(at), Number(count)])

export const decodeWindow = (value: Uint8Array): RateWindow => {
  const [fresh, timed] = textOf(value.subarray(0, 4096)).split("\n", 2)
  return { fresh: startsIn(fresh), timed: startsIn(timed) }
}

/** The error of an attempt. `details` is a `JobError` as JSON, which servers copy unread. */
export interface StoredError {
  readonly attempt: number
  readonly atMs: number
  readonly details: Uint8Array
}

export const encodeErrorLine = ({ atMs, attempt, details }: StoredError): Uint8Array =>
  Buffer.concat([Buffer.from(`[${attempt},${atMs},`), details, Buffer.from("]\n")])

export const encodeLogLine = (line: string): Uint8Array => Buffer.from(`${JSON.stringify(line.toWellFormed())}\n`)

/**
 * Decodes the lines of a log. A line that is not JSON is returned as it is, because any client of
 * the store can have changed the log.
 */
export const decodeLog = (value: Uint8Array): Array<string> =>
  textOf(value).split("\n").slice(0, -1).map((line) =>
    Result.getOrElse(Result.try(() => String(JSON.parse(line))), () => line)
  )
