/**
 * Counts how often each procedure has run and succeeded in a simulation. The user's invariants say
 * little about a command that rarely succeeds, and nothing about one that never does.
 */
import type { Previous } from "../../services/Machine.ts"
import { propertiesOf } from "../../support/Properties.ts"
import type { OnRun } from "../history/Replay.ts"

/** Returns true for an error that the command's procedure declares. */
export const isDeclaredError = (command: unknown, result: unknown): boolean =>
  propertiesOf(result)._tag === `${String(propertiesOf(command)._tag)}.Failed`

export class CommandCounts {
  /** The names of a `Machine`'s commands. Other machines don't list theirs. */
  readonly #declared: ReadonlyArray<string>
  readonly #counts: Map<string, { runs: number; successes: number }>

  constructor(machine: unknown) {
    const definition = propertiesOf(machine).definition as Previous<never> | undefined
    this.#declared = (definition?.["~versions"]?.options?.commands ?? []).map(({ _tag }) => _tag)
    this.#counts = new Map(this.#declared.map((name) => [name, { runs: 0, successes: 0 }]))
  }

  readonly add: OnRun = (command, outcome) => {
    const { _tag } = propertiesOf(command)
    const name = typeof _tag === "string" ? _tag : "all"
    const count = this.#counts.get(name) ?? { runs: 0, successes: 0 }
    this.#counts.set(name, count)
    count.runs++
    if (outcome !== undefined && !isDeclaredError(command, outcome.result)) count.successes++
  }

  /**
   * Prints the counts, and warns of the commands that never succeeded. It doesn't use Effect's log
   * or console, because `it.effect` hides both.
   */
  report(): void {
    const parts = [...this.#counts].map(([name, { runs, successes }]) => `${name} ${successes} of ${runs}`)
    process.stdout.write(`Simulation.check, commands that succeeded: ${parts.join(", ")}\n`)
    const untested = this.#declared.filter((name) => this.#counts.get(name)?.successes === 0)
    if (untested.length === 0) return
    process.emitWarning(
      `Simulation.check has not tested ${untested.join(", ")}, which never succeeded. `
        + "Give the workload a setup that prepares the state, or a function command whose payloads your handlers accept"
    )
  }
}
