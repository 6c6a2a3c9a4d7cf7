/** Clients of the key-value store, for simulations. */
import * as Effect from "effect/Effect"
import * as Store from "../../features/KeyValueStore.ts"
import { type KeyAnswer, type KeyResult, textKeys } from "../../layers/kv/client/StoreAccess.ts"
import * as Limits from "../../layers/kv/model/Limits.ts"
import type { Stale } from "../../services/StateMachine.ts"
import * as History from "../history/History.ts"
import * as KeyValueModel from "../history/KeyValueModel.ts"
import type { Outcome } from "../history/Outcome.ts"
import { Calls } from "../picture/Calls.ts"
import { type Client, drawMode } from "./Clients.ts"
import type { RequestFailure } from "./SessionClient.ts"
import type { Session, Workload } from "./Workload.ts"

const encoder = new TextEncoder()
const decoder = new TextDecoder()

type Asks = Pick<History.Recorded, "op" | "key" | "value" | "expected">

const toCommand = ({ expected, key, op, value }: Asks) => {
  const condition = expected === null ? {} : { ifRevision: expected }
  return op === "delete"
    ? { _tag: "Delete", key, ...condition } as const
    : { _tag: "Put", key, value: encoder.encode(value ?? ""), ...condition } as const
}

/** A request that has ended, with its outcome, which may be unknown. Times are in nanoseconds. */
interface Ended {
  readonly client: Client
  readonly asks: Asks
  readonly call: number
  readonly end: number
  readonly outcome: Outcome<History.Output>
}

const textOf = ({ expected, key, op, value }: Asks): string =>
  `${op} ${key}${value === null ? "" : ` = ${JSON.stringify(value)}`}${
    expected === null ? "" : `, if its revision is ${expected}`
  }`

/**
 * Converts an answer to its form in the recorded history. Throws for an answer that this workload's
 * puts, deletes and gets can't have.
 */
const toOutput = (answer: KeyResult | KeyAnswer): History.Output => {
  switch (answer._tag) {
    case "Found":
      return { ...answer, value: decoder.decode(answer.value) }
    case "Written":
    case "Deleted":
    case "RevisionMismatch":
    case "Missing":
      return answer
    case "Invalid":
    case "Listed":
      throw new Error(`a put, a delete or a get was answered ${answer._tag}`)
    default:
      return answer satisfies never
  }
}

interface StaleRead extends Stale<KeyAnswer> {
  readonly key: string
  readonly minIndex: number
}

/**
 * Returns the problems of a stale read. Its answer must not be newer than the `appliedIndex` that
 * the server has reported with it, nor older than the reader's `minIndex`.
 */
const staleProblems = ({ answer, appliedIndex, key, minIndex }: StaleRead): ReadonlyArray<string> => {
  const revision = answer._tag === "Found" || answer._tag === "Missing" ? answer.revision : Infinity
  const said = `${key}, at ${appliedIndex}, asked for ${minIndex}: ${answer._tag} ${revision}`
  return [
    ...(revision > appliedIndex ? [`a stale answer matches the index that it names: ${said}`] : []),
    // The answer must be at least as new as `minIndex`, even for a missing key. The `revision` of a
    // `Missing` answer is that of the store's latest change. So it is at least `minIndex`, the
    // revision of a write that a client has seen.
    ...(revision < minIndex || appliedIndex < minIndex ? [`a stale answer is as new as its reader asked: ${said}`] : [])
  ]
}

/**
 * Draws the next request of a client. `seen` has the last revision of each key that any client saw.
 * A conditional write expects that revision.
 */
const drawAsks = (
  { keys, seen, value }: {
    readonly keys: ReadonlyArray<string>
    readonly seen: ReadonlyMap<string, number>
    readonly value: () => string
  },
  client: Client,
  isRead: boolean
): Asks => {
  // Bursts write to keys that nobody reads. A burst leaves many writes with an unknown outcome. On
  // a key that is read, such writes could explain almost any answer, and so hide a wrong one.
  if (client.isBurst) return { op: "put", key: `burst${client.draws.below(5)}`, value: value(), expected: null }
  const key = client.draws.pick(keys)
  if (isRead) return { op: "get", key, value: null, expected: null }
  const expected = client.draws.happens(0.2) ? seen.get(key) ?? 0 : null
  if (client.draws.happens(0.15)) return { op: "delete", key, value: null, expected }
  return { op: "put", key, value: value(), expected }
}

/**
 * Clients that put, delete and get a few keys, sometimes with a condition. No value is written
 * twice.
 *
 * @see `Simulation.hunt`, which runs a workload
 */
export const workload: Workload = {
  start: ({ draws, nowNs }): Session => {
    const history: Array<History.Recorded> = []
    const calls = new Calls()
    const counts = { done: 0, notApplied: 0, unknown: 0 }
    const keys = Array.from({ length: draws.pick([1, 2, 5]) }, (_, i) => `k${i}`)
    const seen = new Map<string, number>()
    let values = 0
    const stale: Array<StaleRead> = []

    const asksOf = (client: Client, isRead: boolean) =>
      drawAsks({ keys, seen, value: () => `v${++values}` }, client, isRead)

    /** A read that may be stale is not part of the history. Its answer is checked separately. */
    const readStale = Effect.fnUntraced(function*(client: Client, key: string) {
      const known = seen.get(key) ?? 0
      const minIndex = client.draws.happens(0.5) ? known : 0
      const outcome = yield* client.ask((asked) => textKeys(asked).readStale({ _tag: "Get", key }, { minIndex }))
      if (outcome._tag === "Done") stale.push({ key, minIndex, ...outcome.value })
      return outcome
    })

    const record = ({ asks, call, client, end, outcome }: Ended): void => {
      const output = outcome._tag === "Done" ? outcome.value : null
      if (outcome._tag === "Done") counts.done++
      else if (outcome._tag === "Unknown") counts.unknown++
      else counts.notApplied++
      if (output?._tag === "Written" || output?._tag === "Found") seen.set(asks.key, output.revision)
      else if (output?._tag === "Deleted" || output?._tag === "Missing") seen.set(asks.key, 0)
      history.push({
        client: client.number,
        ...asks,
        ok: outcome._tag === "Done" ? true : outcome._tag === "Unknown" ? null : false,
        output,
        call,
        return: outcome._tag === "Unknown" ? null : end
      })
    }

    const request = Effect.fnUntraced(function*(client: Client, isRead: boolean) {
      const mode = isRead && !client.isBurst ? drawMode(client.draws) : "linearizable"
      if (mode === "stale") return yield* readStale(client, client.draws.pick(keys))
      const asks = asksOf(client, isRead)
      const call = nowNs()
      const ended = calls.begin(client.number, call, () => ({ text: textOf(asks), keys: [asks.key] }))
      const outcome = yield* client.ask((asked) => {
        const store = textKeys(asked)
        const answer: Effect.Effect<KeyResult | KeyAnswer, RequestFailure> = isRead
          ? store.read({ _tag: "Get", key: asks.key }, { consistency: mode })
          : store.change(toCommand(asks))
        return Effect.map(answer, toOutput)
      })
      record({ client, asks, call, end: ended(outcome, nowNs()), outcome })
      return outcome
    })

    return {
      stateMachine: Store.layer,
      request,
      contents: (machine) =>
        textKeys({ propose: () => Effect.never, read: machine.query, readStale: () => Effect.never })
          .read({ _tag: "List", prefix: "", limit: Limits.listLimitMax })
          .pipe(Effect.map((answer) => JSON.stringify(answer)), Effect.orDie),
      findings: () => [...KeyValueModel.check(history), ...stale.flatMap(staleProblems)],
      counts: () => counts,
      history: () => History.toJsonLines(history),
      calls: calls.recorded
    }
  }
}
