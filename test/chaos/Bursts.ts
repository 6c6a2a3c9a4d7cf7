/**
 * Clients that make simultaneous calls to the machine `tally`, which travel in packs. Each receipt
 * has its call's position among all calls, so the receipts alone show whether the calls are
 * linearizable, and whether each was applied at most once.
 */
import { connect, type TitanClient } from "../../src/promise.ts"
import { Draws } from "../../src/testing/Draws.ts"
import type { Recording } from "./Recording.ts"
import type { Call, Receipt, tally } from "./tally.ts"
import { loop, urlsOf, type World } from "./World.ts"

const callersMax = 24
const kind = "call in a burst, promise"

export class Receipts {
  readonly #recording: Pick<Recording, "violate">
  readonly #byCount = new Map<number, Receipt>()
  /** For each caller, the calls that its next receipt may name as the previous one. */
  readonly #callers = new Map<number, { acknowledged: number; readonly unknown: Set<number> }>()
  #unknown = 0
  /** The highest count in any receipt. */
  highest = 0

  constructor(recording: Pick<Recording, "violate">) {
    this.#recording = recording
  }

  #of(caller: number) {
    const known = this.#callers.get(caller) ?? { acknowledged: 0, unknown: new Set<number>() }
    this.#callers.set(caller, known)
    return known
  }

  /** `floor` is the value of `highest` when the call began. */
  acknowledged(call: Call, receipt: Receipt, floor: number): void {
    const { count, index, previous } = receipt
    const caller = this.#of(call.caller)
    const problem = count <= floor
      ? `comes before the earlier call with count ${floor}`
      : this.#byCount.has(count)
      ? "has the count of another call"
      : index <= (this.#byCount.get(count - 1)?.index ?? 0) ||
          index >= (this.#byCount.get(count + 1)?.index ?? Infinity)
      ? "has an index that does not rise with the count"
      : previous !== caller.acknowledged && !caller.unknown.delete(previous)
      ? `follows neither call ${caller.acknowledged} nor one with an unknown outcome`
      : undefined
    if (problem !== undefined) this.#recording.violate(`Bursts: ${JSON.stringify({ ...call, ...receipt })} ${problem}`)
    caller.acknowledged = call.number
    this.#byCount.set(count, receipt)
    this.highest = Math.max(this.highest, count)
  }

  unknown({ caller, number }: Call): void {
    this.#of(caller).unknown.add(number)
    this.#unknown++
  }

  /** Checks the machine's totals after the last call. */
  ended({ count, repeats }: { readonly count: number; readonly repeats: number }): void {
    const { size } = this.#byCount
    if (repeats === 0 && count >= this.highest && count <= size + this.#unknown) return
    this.#recording.violate(
      `Bursts: ${count} calls were applied, ${repeats} of them twice; ${size} were acknowledged, and ${this.#unknown} `
        + "are unknown"
    )
  }
}

/** Makes bursts until the run is over. `client` counts from 0. */
const run = (world: World, receipts: Receipts, client: number, titan: TitanClient, draws: Draws) => {
  const { recording } = world
  const { propose } = titan.machine<typeof tally>("tally")
  let number = 0
  const send = async (call: Call): Promise<void> => {
    const floor = receipts.highest
    try {
      receipts.acknowledged(call, await propose(call), floor)
      recording.count(kind, "acknowledged")
    } catch (error) {
      const { _tag, outcome } = Object(error)
      if (outcome === undefined) throw error
      if (outcome === "unknown") receipts.unknown(call)
      recording.count(kind, outcome === "unknown" ? "unknown" : "refused", _tag)
    }
  }
  return loop(world, "a client of bursts", draws, async () => {
    number++
    const callers = Array.from({ length: draws.between(2, callersMax) }, (_, i) => client * callersMax + i)
    await Promise.all(callers.map((caller) => send({ caller, number })))
  })
}

/** Runs a patient and an impatient client, and then checks the machine's totals. */
export const runAll = async (world: World, seed: number): Promise<void> => {
  const receipts = new Receipts(world.recording)
  const draws = new Draws(~seed)
  await Promise.all([10_000, 700].map(async (deadlineMs, client) => {
    await using titan = connect({ endpoints: urlsOf(world), deadlineMs, attemptMs: 300 })
    await run(world, receipts, client, titan, draws.fork())
  }))
  await using titan = connect({ endpoints: urlsOf(world), deadlineMs: 60_000 })
  await titan.machine<typeof tally>("tally").read().then(
    (totals) => receipts.ended(totals),
    (error) => world.recording.violate(`Bursts: the last read has failed: ${error}`)
  )
}
