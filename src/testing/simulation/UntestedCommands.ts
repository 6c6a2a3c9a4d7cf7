/**
 * Warns about the commands of a `Machine` that never succeed in a simulation. The user's invariants
 * are never checked against the effect of such a command, so it is untested.
 */
import type { Previous } from "../../services/Machine.ts"
import type { Change } from "../../services/StateMachine.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { rulesOf } from "../rules/StateInvariants.ts"
import type { WorkloadOptions } from "./ReducerWorkload.ts"

export class UntestedCommands {
  readonly #tags: Set<string>

  constructor(machine: unknown) {
    const definition = propertiesOf(machine).definition as Previous<never> | undefined
    const commands = definition?.["~versions"]?.options?.commands ?? []
    this.#tags = new Set(commands.map(({ _tag }) => _tag))
  }

  /**
   * Returns the workload with an extra invariant, which always holds and only notes each command
   * that succeeds. An invariant also sees the commands that timers fire, which the clients' answers
   * would not show.
   */
  observing<C, R, Q, A, S>(workload: WorkloadOptions<C, R, Q, A, S>): WorkloadOptions<C, R, Q, A, S> {
    if (this.#tags.size === 0) return workload
    const note = (_: S, { result }: Change<S, C, R>): boolean => {
      // A successful result has the command's name as its tag. A declared error has the tag
      // `Name.Failed`, so only a success removes the name from the untested commands.
      this.#tags.delete(String(propertiesOf(result)._tag))
      return true
    }
    const rules = workload.invariant === undefined ? [] : rulesOf(workload.invariant)
    return { ...workload, invariant: { ...Object.fromEntries(rules), "~titan/successes": note } }
  }

  /**
   * Reports the untested commands with `process.emitWarning`, because `it.effect` hides Effect's
   * log.
   */
  warn(): void {
    if (this.#tags.size === 0) return
    process.emitWarning(
      `Simulation.check has not tested ${[...this.#tags].join(", ")}, which never succeeded. `
        + "Give the workload a function command that returns payloads that your handlers accept"
    )
  }
}
