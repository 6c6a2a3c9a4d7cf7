/**
 * Tracks the names of the calls (steps, sleeps and waits) in one run of a job's handler. A step's
 * idempotency key comes from its name, so a name can be used again only after its step has failed.
 * Sleeps and waits for messages can repeat their names.
 */
import { stepsMax } from "../../model/Limits.ts"
import { fits } from "../../model/QueueKeys.ts"
import { type CallKind, endedPath, pathOf } from "../../model/StepRecords.ts"
import { nameProblem } from "../OptionChecks.ts"
import { attemptsPath } from "./records/History.ts"

const isRepeatable = (kind: CallKind): boolean => kind === "sleep" || kind === "wait"

export class CallNames {
  readonly #prefix: string
  readonly #taken = new Map<string, CallKind>()
  #count = 0

  /** `prefix` is the key prefix of the job's steps, which counts towards the length of each key. */
  constructor(prefix: string) {
    this.#prefix = prefix
  }

  /** Reserves a name for a call. If the call can't be made, returns the reason instead. */
  take(kind: CallKind, name: string, mayPause: boolean): string | undefined {
    const problem = nameProblem("a step", name)
    if (problem !== undefined) return problem
    const earlier = this.#taken.get(name)
    if (earlier !== undefined && !(earlier === kind && isRepeatable(kind))) {
      return `the job has two steps with the name ${JSON.stringify(name)}; in a loop, number the names`
    }
    if (this.#count >= stepsMax) return `a job has at most ${stepsMax} steps; add jobs or children for the rest`
    const call = pathOf("transaction", name, stepsMax)
    if (!fits(this.#prefix + (mayPause ? attemptsPath(call) + stepsMax : endedPath(call)))) {
      return "the id of the job and the name of its step must fit into a key"
    }
    this.#count++
    this.#taken.set(name, kind)
    return undefined
  }

  /** Releases the name of a failed step, so that the handler can call it again. */
  free(name: string): void {
    this.#taken.delete(name)
  }
}
