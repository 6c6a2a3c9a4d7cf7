/**
 * Clients that read and change several keys in one transaction. Every value is the number of the
 * transaction that wrote it, so a watch shows which transaction made a change.
 */
import * as Result from "effect/Result"
import type { StoreAnswer, StoreResult } from "../../src/layers/kv/full-path/Messages.ts"
import type { OperationResult } from "../../src/layers/kv/full-path/Operations.ts"
import { type TitanClient, Txn } from "../../src/promise.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import type { Outcome } from "../../src/testing/history/Outcome.ts"
import { refusalOf } from "./Stores.ts"
import { loop, type World } from "./World.ts"

/** The keys of transactions, which no other client changes. */
export const prefix = "txn/"

const keys = ["a", "b", "c", "d", "e", "f"].map((name) => `${prefix}${name}`)

/** Draws conditions that are often true. `revision` is the last one that this client has seen. */
const drawConditions = (draws: Draws, revision: number): ReadonlyArray<Txn.Condition> =>
  draws.shuffled(keys).slice(0, draws.below(3)).map((key) =>
    draws.pick([
      Txn.revision(key).isBelow(revision + 1),
      Txn.version(key).isAbove(draws.below(3)),
      Txn.createRevision(key).isNot(revision),
      Txn.exists(key)
    ])
  )

/** Draws one put, and up to two other changes of other keys. */
const drawChanges = (draws: Draws, value: string): ReadonlyArray<Txn.Operation<unknown>> => {
  const [first = prefix, ...others] = draws.shuffled(keys)
  return [
    Txn.put(first, value, { previous: true }),
    ...others.slice(0, draws.below(3)).map((key) =>
      draws.happens(0.4) ? Txn.delete(key, { previous: true }) : Txn.put(key, value)
    )
  ]
}

/** Makes a transaction whose result is the one that the server sent. */
const unconverted = ({ operation }: Txn.Txn<unknown, unknown>): Txn.Txn<OperationResult, never> => ({
  operation,
  resultOf: (results) => ({ succeeded: true, results })
})

type Answer = StoreAnswer | StoreResult

const ask = async (titan: TitanClient, txn: Txn.Txn<unknown, unknown>): Promise<Outcome<Answer>> => {
  try {
    const { results: result, revision } = await titan.txn(unconverted(txn))
    return { _tag: "Done", value: { _tag: "Done", revision, result } }
  } catch (error) {
    return { _tag: refusalOf(error)._tag === "Refused" ? "NotApplied" : "Unknown" }
  }
}

export const run = (world: World, titan: TitanClient, draws: Draws): Promise<void> => {
  const { recording } = world
  let client = recording.newClient()
  let revision = 0
  return loop(world, "a client of transactions", draws, async () => {
    const id = recording.transactions.length + 1
    const all = Txn.range(prefix)
    const txn = Txn.if(...drawConditions(draws, revision)).then(all, ...drawChanges(draws, `${id}`), all).else(all)
    const operation = Result.getOrThrow(txn.operation)
    const call = recording.nowNs
    const transaction = { id, client, operation, call, return: undefined, outcome: { _tag: "Unknown" } } as const
    // Takes the number before another client can.
    recording.transactions.push(transaction)
    const outcome = await ask(titan, txn)
    const end = outcome._tag === "Unknown" ? undefined : recording.nowNs
    recording.transactions[id - 1] = { ...transaction, outcome, return: end }
    recording.count("transaction, promise", kinds[outcome._tag])
    if (outcome._tag === "Unknown") client = recording.newClient()
    if (outcome._tag === "Done" && "revision" in outcome.value) revision = outcome.value.revision
  })
}

const kinds = { Done: "acknowledged", NotApplied: "refused", Unknown: "unknown" } as const
