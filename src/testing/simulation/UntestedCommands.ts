/** Warns of the commands of a `Machine` that never succeed, because no rule sees their effect. */
import type { Procedure } from "../../services/procedures/Procedures.ts"
import type { Change } from "../../services/StateMachine.ts"
import { rulesOf } from "../rules/StateInvariants.ts"
import type { WorkloadOptions } from "./ReducerWorkload.ts"

export class UntestedCommands {
  readonly #tags: Set<string>

  constructor(machine: unknown) {
    const commands: ReadonlyArray<Procedure> = Object(machine).definition?.["~versions"]?.options?.commands ?? []
    this.#tags = new Set(commands.map(({ _tag }) => _tag))
  }

  /** Adds a rule that always holds. Unlike the clients, a rule also sees the commands of timers. */
  observing<C, R, Q, A, S>(workload: WorkloadOptions<C, R, Q, A, S>): WorkloadOptions<C, R, Q, A, S> {
    if (this.#tags.size === 0) return workload
    const note = (_: S, { result }: Change<S, C, R>): boolean => {
      // A failure has another tag.
      this.#tags.delete(Object(result)._tag)
      return true
    }
    const rules = workload.invariant === undefined ? [] : rulesOf(workload.invariant)
    return { ...workload, invariant: { ...Object.fromEntries(rules), "~titan/successes": note } }
  }

  /** Avoids Effect's logger, whose lines `it.effect` hides. */
  warn(): void {
    if (this.#tags.size === 0) return
    process.emitWarning(
      `Simulation.check has not tested ${[...this.#tags].join(", ")}, which never succeeded. `
        + "Give the workload a function command that returns payloads that your handlers accept"
    )
  }
}
