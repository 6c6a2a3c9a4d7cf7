/**
 * The values of a queue's keys.
 */
import { Buffer } from "node:buffer"

/** The pauses before further attempts: the first one, and then each `factor` times as long. */
export interface Backoff {
  readonly firstMs: number
  readonly factor: number
  readonly longestMs: number
}

/** A group of jobs, and the number of them that can run at the same time. */
export interface Group {
  readonly name: string
  readonly limit: number
}

/**
 * The options of one job, which replace the defaults of its workers. Earlier versions ignore them,
 * and forget them when they claim the job.
 */
export interface Terms {
  /** Jobs with a higher priority run first. Without one, it is 0. */
  readonly priority?: number | undefined
  readonly group?: Group | undefined
  readonly attempts?: number | undefined
  readonly backoff?: Backoff | undefined
  readonly timeLimitMs?: number | undefined
  /** The time for which the record of the completed job is kept. */
  readonly keepMs?: number | undefined
  /**
   * The number of times that a worker has left the job to others, because its schema refused it.
   */
  readonly declines?: number | undefined
  /** The number of children. Only the jobs of flows have it. */
  readonly children?: number | undefined
  /** The `keep` of a child, if it is shorter than the time that earlier levels need. */
  readonly shortKeepMs?: number | undefined
  /** The number of attempts in a row during which its worker has died. */
  readonly crashes?: number | undefined
}

/** The part of a job that changes, without its element. */
export interface Ticket {
  /** The number of attempts that have begun. */
  readonly attempts: number
  readonly elementBytes: number
  /** True if the caller chose the id, which then stays reserved after the job is completed. */
  readonly isCustomId: boolean
  /** The limit of the worker that has got the job. */
  readonly maxAttempts: number
  readonly terms?: Terms | undefined
}

/**
 * Returns `[attempts, elementBytes, isCustomId, maxAttempts, time, terms, detail]`, without the
 * parts at the end that are not needed. A delayed job has its delay and the error of its last
 * attempt there, and a running one its start and its progress.
 */
export const encodeTicket = (ticket: Ticket, timeMs?: number, detail?: unknown): string => {
  const { attempts, elementBytes, isCustomId, maxAttempts, terms } = ticket
  const head = `[${attempts},${elementBytes},${isCustomId ? 1 : 0},${maxAttempts}`
  if (detail !== undefined) return `${head},${timeMs ?? 0},${JSON.stringify([terms ?? null, detail]).slice(1)}`
  if (terms !== undefined) return `${head},${timeMs ?? 0},${JSON.stringify(terms)}]`
  return timeMs === undefined ? `${head}]` : `${head},${timeMs}]`
}

const decoder = new TextDecoder()

export const textOf = (value: Uint8Array | undefined): string => decoder.decode(value)

/** Returns the last part of the value of a delayed or running job. */
export const readDetail = (value: Uint8Array): unknown => JSON.parse(textOf(value))[6]

/** A ticket with its delay or its start. Earlier versions have 0 or nothing there. */
export interface TimedTicket {
  readonly ticket: Ticket
  readonly timeMs: number | undefined
}

const plain = String.raw`"(?:[^"\\]|\\.)*"|[^"{}[\]]`

/** Finds a ticket without its detail, which can be long and deep. Terms have two levels. */
const ticketPattern = new RegExp(
  String.raw`^\[(\d+),(\d+),([01]),(null|[\d.e+-]+)(?:,([\d.e+-]+)(?:,(\{(?:${plain}|\{(?:${plain})*\})*\}))?)?`,
  "s"
)

const ticketBytesMax = 32 << 10

const isAmount = (value: unknown): boolean => typeof value === "number" && value >= 0 && value < Infinity

/** Returns false for terms that no client writes. They could block a group, or stop a worker. */
const areValid = (terms: Terms): boolean => {
  const { attempts = 0, backoff, declines = 0, group, keepMs = 0, priority = 0, timeLimitMs = 0 } = terms
  return [attempts, declines, keepMs, timeLimitMs].every(isAmount) && Number.isInteger(priority)
    && (backoff === undefined || [backoff.firstMs, backoff.factor, backoff.longestMs].every(isAmount))
    && (group === undefined || (group.name.isWellFormed() && isAmount(group.limit) && group.limit >= 1))
}

const parseTerms = (text: string | undefined): Terms | undefined => {
  try {
    const terms: Terms | undefined = text === undefined ? undefined : JSON.parse(text)
    return terms !== undefined && areValid(terms) ? terms : undefined
  } catch {
    return undefined
  }
}

/** `PersistedQueue` allows any number of attempts. Earlier versions write `null` for infinity. */
export const wholeAttempts = (max: number): number =>
  max < Number.MAX_SAFE_INTEGER ? Math.max(0, Math.ceil(max)) : Number.MAX_SAFE_INTEGER

/** Takes any value for a ticket, because a damaged one must not block the jobs behind it. */
export const decodeTimed = (value: Uint8Array): TimedTicket => {
  const head = textOf(value.length > ticketBytesMax ? value.subarray(0, ticketBytesMax) : value)
  const [, attempts = 0, elementBytes = 0, isCustomId, maxAttempts = 0, time, text] = ticketPattern.exec(head) ?? []
  const terms = parseTerms(text)
  const ticket = {
    attempts: Number(attempts),
    elementBytes: Number(elementBytes),
    isCustomId: isCustomId === "1",
    maxAttempts: wholeAttempts(Number(maxAttempts))
  }
  return {
    ticket: terms === undefined ? ticket : { ...ticket, terms },
    timeMs: time === undefined ? time : Number(time)
  }
}

export const decodeTicket = (value: Uint8Array): Ticket => decodeTimed(value).ticket

/** A dead letter. Its element is still in the job's own key. */
export interface Failure extends Ticket {
  readonly error: string
}

export const decodeFailure = (value: Uint8Array): Failure => JSON.parse(textOf(value))

/** Returns the ticket with which a job waits after an operator has retried it. */
export const forRetry = ({ attempts, elementBytes, isCustomId, maxAttempts, terms }: Ticket): Ticket => ({
  attempts,
  elementBytes,
  isCustomId,
  maxAttempts,
  terms: terms && { ...terms, declines: undefined, crashes: undefined }
})

/** The content of the record of a completed job. Earlier versions ignore it. */
export interface Kept {
  /** The result of the job, as JSON. */
  readonly result: string
  /** The element of the job, as JSON. */
  readonly element: string
  readonly ticket: Ticket
}

/** The outcome of a job, and the time of its end in milliseconds since 1970. */
export interface End {
  readonly type: "completed" | "failed"
  readonly at: number
  readonly kept?: Kept | undefined
}

/**
 * Returns the record of a completed job with its result. Servers copy the JSON without reading it.
 */
export const encodeKept = (at: number, result: Uint8Array, element: Uint8Array, ticket: Ticket): Uint8Array => {
  const parts = [
    `completed ${at} [`,
    result,
    ",",
    element.length === 0 ? "null" : element,
    `,${JSON.stringify(ticket)}]`
  ]
  return Buffer.concat(parts.map((part) => typeof part === "string" ? Buffer.from(part) : part))
}

/** Returns the outcome and its time, without reading the rest. */
export const decodeOutcome = (value: Uint8Array): End => {
  const [type, at] = textOf(value.subarray(0, 32)).split(" ")
  return { type: type === "failed" ? "failed" : "completed", at: Number(at) }
}

const [backslash, quote, comma, openArray, closeArray, openObject, closeObject] = Buffer.from("\\\",[]{}")

/** Returns the position of the comma behind the JSON at `from`. Parsing would lose digits. */
const endOfJson = (value: Uint8Array, from: number): number => {
  let [at, depth, isText] = [from, 0, false]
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

export const decodeEnd = (value: Uint8Array): End => {
  const start = startOfKept(value)
  if (start === 0) return decodeOutcome(value)
  const first = endOfJson(value, start)
  const second = endOfJson(value, first + 1)
  const [result, element] = [textOf(value.subarray(start, first)), textOf(value.subarray(first + 1, second))]
  return {
    ...decodeOutcome(value),
    kept: { result, element, ticket: JSON.parse(textOf(value.subarray(second + 1, -1))) }
  }
}

/** Returns a record with nothing but its outcome and its result. */
export const withoutElement = (value: Uint8Array): Uint8Array => {
  const start = startOfKept(value)
  return start === 0 ? value : Buffer.concat([value.subarray(0, endOfJson(value, start)), Buffer.from(",null,{}]")])
}

/** Returns how long the record of a completed job is kept. */
export const keepMsOf = ({ isCustomId, terms }: Ticket): number => terms?.keepMs ?? (isCustomId ? Infinity : 0)

export const priorityOf = ({ terms }: Ticket): number => terms?.priority ?? 0
