/**
 * Runs a machine with schemas whose `apply` a program has replaced. Such a wrapper may change
 * commands, so the checks concern the bytes that reach the inner `apply`, and not those of the log.
 */
import * as Effect from "effect/Effect"
import { memoize } from "effect/Function"
import { hasFeature } from "../../../support/Features.ts"
import { kindOf } from "../encoding/OwnEntryKinds.ts"
import { behindWrapper } from "../encoding/SchemaLayout.ts"
import * as TimeEntries from "../encoding/TimeEntries.ts"
import type { Check, CommandChecks, CommandReader, Gate, Stored } from "../interface/CommandChecks.ts"
import type { Format } from "../interface/Extensions.ts"
import type { Service } from "../interface/MachineService.ts"
import type { Committed } from "../interface/Requests.ts"
import type { UpgradeHooks } from "../interface/UpgradeHooks.ts"
import { isUnambiguous } from "./ConvertedCommands.ts"
import { completed } from "./InnerMachine.ts"
import { owning } from "./OwnedResults.ts"
import * as Rehearsal from "./Rehearsal.ts"

/**
 * Runs the wrapper's `apply`, while `admit` intercepts the commands that reach the inner machine.
 */
const admitting = <A>(gate: Gate, admit: Gate["admit"], apply: () => Effect.Effect<A>): Effect.Effect<A> =>
  Effect.suspend(() => {
    gate.admit = admit
    return Effect.ensuring(Effect.suspend(apply), Effect.sync(() => void (gate.admit = undefined)))
  })

/**
 * Replaces one of Titan's own entries, such as a time entry, with bytes that the machine refuses. A
 * client could forge such an entry and hide it in a command that the wrapper unpacks, so that the
 * leader can't see and refuse it. A declaration of a schema may pass, because it changes nothing
 * inside the machine.
 */
const withoutOwnEntry = (committed: Committed): Committed =>
  (kindOf(committed.command)?.firstLevel ?? 0) > 0
    ? { ...committed, command: TimeEntries.voided }
    : committed

class CheckedWrapper implements CommandChecks {
  readonly seesClientBytes = false
  readonly isConverted = isUnambiguous
  readonly #outer: Service
  readonly #inner: Format
  readonly #gate: Gate
  level = 0
  #check: Check = () => {}

  constructor(outer: Service, inner: Format, gate: Gate) {
    this.#outer = outer
    this.#inner = inner
    this.#gate = gate
  }

  /**
   * True if the feature level allows schema declarations in this machine's log. At lower levels,
   * some servers would pass a declaration to the program's wrapper like a command, and the wrapper
   * might throw.
   */
  get takesDeclarations(): boolean {
    return hasFeature(this, "ownMachines")
  }

  checkStored(reader: CommandReader, commands: Iterable<Stored>): Effect.Effect<string | undefined> {
    return Rehearsal.problem(this, reader, [...commands])
  }

  /**
   * Only the inner machine sees the unpacked commands, so `check` runs at the entrance of its
   * `apply` (`Gate`). Nothing is left to check before the wrapper's `apply`.
   */
  guard(check: Check): Check {
    this.#check = check
    return () => {}
  }

  get snapshot(): Service["snapshot"] {
    return this.#outer.snapshot
  }

  /**
   * Returns true for Titan's own entries. They bypass the wrapper, which would try to unpack them.
   */
  readonly #isOfTitan = ({ command }: Committed): boolean => this.level >= (kindOf(command)?.firstLevel ?? Infinity)

  readonly #applyChecked: Service["apply"] = (commands, store) => {
    let verdict: Effect.Effect<void> = Effect.void
    const admit: Gate["admit"] = (arrived) => {
      try {
        this.#check(arrived)
      } catch (defect) {
        verdict = Effect.die(defect)
      }
      return Effect.as(verdict, arrived.map(withoutOwnEntry))
    }
    // If a check has failed, stop the node here, even if the program's wrapper has caught the
    // defect.
    return Effect.tap(admitting(this.#gate, admit, () => this.#outer.apply(commands, store)), () => verdict)
  }

  readonly apply: Service["apply"] = (commands, store) =>
    Effect.suspend(() => {
      if (!commands.some(this.#isOfTitan)) return this.#applyChecked(commands, store)
      const runs: Array<{ readonly apply: Service["apply"]; readonly commands: Array<Committed> }> = []
      for (const committed of commands) {
        const apply = this.#isOfTitan(committed) ? this.#inner.apply : this.#applyChecked
        if (runs.at(-1)?.apply !== apply) runs.push({ apply, commands: [] })
        runs.at(-1)?.commands.push(committed)
      }
      return Effect.map(Effect.forEach(runs, (run) => run.apply(run.commands, store)), (results) => results.flat())
    })

  rehearse(committed: Committed): Effect.Effect<ReadonlyArray<Uint8Array> | undefined> {
    return Effect.suspend(() => {
      const passed: Array<Uint8Array> = []
      const admit: Gate["admit"] = (arrived) => {
        for (const { command } of arrived) passed.push(new Uint8Array(command))
        return arrived.length === 0 ? Effect.succeed(arrived) : Effect.interrupt
      }
      return Effect.map(
        Effect.exit(admitting(this.#gate, admit, () => this.#outer.apply([committed]))),
        ({ _tag }) => _tag === "Failure" && passed.length === 0 ? undefined : passed
      )
    })
  }
}

const marked = (format: Format): Format => ({
  ...format,
  command: { ...format.command, checks: [...format.command.checks, behindWrapper] }
})

/**
 * Adds `behindWrapper` to the command layout of every version. That marker tells other servers that
 * the leader can't check commands. `formatOf` returns the same object each time for a version,
 * because leaders cache their comparisons by that object's identity.
 */
const markedVersions = (versions: UpgradeHooks): UpgradeHooks => {
  const markedOnce = memoize(marked)
  return {
    ...versions,
    formatOf: (version) => {
      const format = versions.formatOf(version)
      return format && markedOnce(format)
    }
  }
}

/**
 * Prepares a program's machine for a node. If the program has wrapped `apply`, the result checks
 * the commands that reach the inner machine. Calling this on its own result changes nothing.
 */
export const adopted = (given: Service): Service => {
  const machine = completed(given)
  const { format, nodeHooks } = machine
  if (format?.apply !== machine.apply) nodeHooks?.onWrapped?.()
  if (format?.gate === undefined) return machine
  // A wrapper that has copied `format` but not the hooks still hides the machine's time and timers.
  if (nodeHooks?.versionSchemas !== undefined) format.gate.isHidden = false
  if (format.apply === machine.apply) return machine
  const outer = owning(machine)
  const wrapper = new CheckedWrapper(outer, format, format.gate)
  const { apply } = wrapper
  const onTitanLevel = (level: number, index: number): void => {
    wrapper.level = level
    nodeHooks?.onTitanLevel?.(level, index)
  }
  return {
    ...outer,
    apply,
    // Accept every command, because a leader can't tell from a client's bytes whether the inner
    // machine can read what the wrapper makes of them.
    format: { ...marked(format), apply, checks: wrapper, isReadable: () => true },
    nodeHooks: {
      ...nodeHooks,
      ...(nodeHooks?.onTitanLevel && { onTitanLevel }),
      ...(nodeHooks?.versions && { versions: markedVersions(nodeHooks.versions) })
    }
  }
}
