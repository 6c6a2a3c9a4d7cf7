/**
 * The values of a queue's keys.
 */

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
}

/** The part of a job that changes, without its element. */
export interface Ticket {
  /** The number of attempts that have begun. */
  readonly attempts: number
  readonly elementBytes: number
  /** True if the caller chose the id, which then stays reserved after the job is completed. */
  readonly isCustomId: boolean
  /** The limit of the worker that has claimed the job. */
  readonly maxAttempts: number
  readonly terms?: Terms | undefined
}

const ticketParts = ({ attempts, elementBytes, isCustomId, maxAttempts }: Ticket): ReadonlyArray<number> => [
  attempts,
  elementBytes,
  isCustomId ? 1 : 0,
  maxAttempts
]

export const encodeTicket = (ticket: Ticket): string =>
  JSON.stringify(ticket.terms === undefined ? ticketParts(ticket) : [...ticketParts(ticket), 0, ticket.terms])

/**
 * Returns the value of a delayed job, with the error of its last attempt if there was one. Earlier
 * versions ignore the delay and the error.
 */
export const encodeDelayed = (ticket: Ticket, delayMs: number, error?: string): string => {
  const terms = ticket.terms === undefined && error === undefined ? [] : [ticket.terms ?? null]
  return JSON.stringify([
    ...ticketParts(ticket),
    delayMs,
    ...terms,
    ...(error === undefined ? [] : [error.slice(0, delayedErrorMax)])
  ])
}

/** A job can be delayed many times, so less of its error is kept than at the end, in characters. */
const delayedErrorMax = 2048

const decoder = new TextDecoder()

const parse = (value: Uint8Array) => JSON.parse(decoder.decode(value))

/** Returns the value of a running job that has told its progress. Earlier versions ignore it. */
export const encodeRunning = (ticket: Ticket, progress: unknown): string =>
  JSON.stringify([...ticketParts(ticket), 0, ticket.terms ?? null, progress])

/** Returns the delay of a job, or `undefined` if an earlier version has added it. */
export const readDelay = (value: Uint8Array): number | undefined => parse(value)[4]

/** Returns the error of the last attempt of a delayed job. */
export const readDelayedError = (value: Uint8Array): string | undefined => parse(value)[6]

/** Returns the progress that a running job has told last. */
export const readProgress = (value: Uint8Array): unknown => parse(value)[6]

export const decodeTicket = (value: Uint8Array): Ticket => parseTicket(decoder.decode(value))

export const parseTicket = (text: string): Ticket => {
  const [attempts, elementBytes, isCustomId, maxAttempts, , terms] = JSON.parse(text)
  return {
    attempts,
    elementBytes,
    isCustomId: isCustomId === 1,
    maxAttempts,
    ...(terms === undefined || terms === null ? {} : { terms })
  }
}

/** A dead letter. Its element is still in the job's own key. */
export interface Failure extends Ticket {
  readonly error: string
}

/** The longest error that is kept, in characters. */
const errorMax = 16_384

export const encodeFailure = ({ error, ...ticket }: Failure): string =>
  JSON.stringify({ ...ticket, error: error.slice(0, errorMax) })

export const decodeFailure = (value: Uint8Array): Failure => parse(value)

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

export const encodeEnd = ({ at, kept, type }: End): string => {
  const end = `${type} ${Math.ceil(at)}`
  return kept === undefined ? end : `${end} [${kept.result},${kept.element},${JSON.stringify(kept.ticket)}]`
}

export const decodeEnd = (value: Uint8Array): End => {
  const [type, at, ...rest] = decoder.decode(value).split(" ")
  const end = { type: type === "failed" ? "failed" : "completed", at: Number(at) } as const
  if (rest.length === 0) return end
  const [result, element, ticket] = JSON.parse(rest.join(" "))
  return { ...end, kept: { result: JSON.stringify(result), element: JSON.stringify(element), ticket } }
}
