/** The form of a scenario, and the options of its servers. */
import * as Effect from "effect/Effect"
import type { CommandContext, InMemoryOptions, TitanClient } from "../../src/promise.ts"

export const mib = 1 << 20

export const text = (length: number): string => "x".repeat(length)

export const times = <A>(length: number, make: (at: number) => A): Array<A> =>
  Array.from({ length }, (_, at) => make(at))

interface Note {
  readonly text?: string
  readonly inMs?: number
  readonly eventBytes?: number
  readonly throws?: boolean
}

const notes = {
  initial: { zebra: 0, ant: 0 },
  usesTime: true,
  usesEvents: true,
  apply(_: object, note: Note, at: CommandContext<Note, string>): number {
    if (note.throws === true) throw new Error("refused")
    if (note.inMs !== undefined) at.setTimer("later", at.timeMs + note.inMs, { eventBytes: 3 })
    if (note.eventBytes !== undefined) at.emit(text(note.eventBytes))
    return note.text?.length ?? 0
  },
  query: (state: object, question: unknown) => typeof question === "number" ? text(question) : Object.keys(state)
}

const migrations = { "1": "create table notes (id integer primary key, body unique)" }

/** Real servers get a long deadline, so that a busy machine changes no result. */
const client = { deadlineMs: 30_000 }

export const setups = {
  "default limits": { client, machines: { notes }, databases: { shop: { migrations } } },
  "limits of its own": {
    client,
    valueBytesMax: "64KiB",
    storeBytesMax: "1MiB",
    historyBytesMax: "32KiB",
    quota: "small/=1KiB",
    databaseBytesMax: "256KiB",
    recordChanges: false,
    databases: { shop: { migrations }, broken: { migrations: { "1": "create nothing" } } }
  },
  "a short time for statements": {
    client,
    statementMsMax: 1500,
    transactionIdleMs: 1000,
    databases: { shop: { migrations } }
  },
  "the largest values": { client, valueBytesMax: "8MiB", machines: { notes }, databases: { shop: { migrations } } },
  "a client with a short queue": { client: { ...client, waitingMax: 2 } }
} satisfies Record<string, InMemoryOptions>

export interface Scenario {
  readonly claim: string
  readonly setup?: keyof typeof setups
  readonly run: (titan: TitanClient) => Promise<unknown>
  readonly expected: unknown
  /** Only `npm run test:long -- faults` runs it. */
  readonly isLong?: boolean
  /** Other values, where the own client of a real leader and a remote client differ. */
  readonly except?: { readonly serve?: unknown; readonly connect?: unknown }
}

export const tagOf = (error: unknown): string => {
  const { _tag, name, reason } = Object(error)
  return ["DatabaseError", "Malformed", "SubscriptionFailed"].includes(_tag) ? `${_tag} ${reason}` : _tag ?? name
}

/** Returns "ok", or the tag of the error. */
export const outcome = (call: Promise<unknown>): Promise<string> => call.then(() => "ok", tagOf)

export const tagged = Effect.match({ onSuccess: () => "ok", onFailure: tagOf })

/** Returns the outcomes at a limit and just beyond it. */
export const around = async (
  limit: number,
  call: (size: number) => Promise<unknown>
): Promise<ReadonlyArray<string>> => [await outcome(call(limit)), await outcome(call(limit + 1))]

export const take = async <A>(count: number, items: AsyncIterable<A>): Promise<ReadonlyArray<A>> => {
  const taken: Array<A> = []
  for await (const item of items) if (taken.push(item) === count) break
  return taken
}

/** Runs `body` beside a worker, which then stops. */
export const beside = async <A>(
  worker: (options: { signal: AbortSignal }) => Promise<unknown>,
  body: () => Promise<A>
): Promise<A> => {
  const stop = new AbortController()
  const working = outcome(worker({ signal: stop.signal }))
  try {
    return await body()
  } finally {
    stop.abort()
    await working
  }
}
