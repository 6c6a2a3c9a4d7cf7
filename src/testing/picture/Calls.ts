/** Keeps the requests of simulated clients for the HTML picture of a run. */
import type { Outcome } from "../history/Outcome.ts"
import { lineOf } from "../Values.ts"
import type { RecordedCall } from "./Recording.ts"

interface Call {
  readonly client: number
  readonly fromNs: number
  readonly describe: () => Pick<RecordedCall, "keys" | "text">
  outcome?: Outcome<unknown>
  toNs?: number
}

const resultOf = (outcome: Outcome<unknown> | undefined): string | null => {
  switch (outcome?._tag) {
    case undefined:
      return null
    case "Done":
      return lineOf(outcome.value)
    case "NotApplied":
      return "not applied"
    case "Unknown":
      return "no answer in time"
  }
}

const toMs = (ns: number): number => Math.round(ns / 1000) / 1000

export class Calls {
  readonly #list: Array<Call> = []

  /**
   * Records a request. Returns a function that records its outcome and end time, and returns that
   * time.
   */
  begin(
    client: number,
    fromNs: number,
    describe: Call["describe"]
  ): (outcome: Outcome<unknown>, toNs: number) => number {
    const call: Call = { client, fromNs, describe }
    this.#list.push(call)
    return (outcome, toNs) => {
      call.outcome = outcome
      return call.toNs = toNs
    }
  }

  readonly recorded = (): ReadonlyArray<RecordedCall> =>
    this.#list.map(({ client, describe, fromNs, outcome, toNs }) => ({
      client: `client ${client}`,
      fromMs: toMs(fromNs),
      toMs: toNs === undefined ? null : toMs(toNs),
      ...describe(),
      result: resultOf(outcome),
      outcome: outcome?._tag ?? "Open"
    }))
}
