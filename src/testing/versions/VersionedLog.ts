/**
 * Replays the log of a simulated rolling deployment from the *previous* to the *next* release of a
 * user's program. Applies each entry with the version of the state machine that was in force for
 * it, and runs the checks of `VersionRules.ts`. This finds a mistake even if no fault has made it
 * visible, and the report names the cause instead of a symptom.
 */
import * as Arr from "effect/Array"
import * as Result from "effect/Result"
import type { EntryId } from "../../domain/Entry.ts"
import * as CommandLevels from "../../services/machine/compatibility/CommandLevels.ts"
import * as KeyEntries from "../../services/machine/encoding/KeyEntries.ts"
import { isBookkeeping } from "../../services/machine/encoding/OwnEntryKinds.ts"
import * as TimeEntries from "../../services/machine/encoding/TimeEntries.ts"
import type { Applied } from "../../services/machine/encoding/TypedForms.ts"
import * as VersionEntries from "../../services/machine/encoding/VersionEntries.ts"
import { versionSchemasOf } from "../../services/machine/typed/Contract.ts"
import type { Chain, Definition } from "../../services/machine/typed/Definition.ts"
import { entriesOf } from "../../services/machine/typed/Timers.ts"
import type { Committed } from "../../services/StateMachine.ts"
import { keyIn } from "../history/KeptReplies.ts"
import { replay } from "../history/Replay.ts"
import { bugIn, type IsRefusal } from "../rules/Bugs.ts"
import { type Invariant, observerOf } from "../rules/StateInvariants.ts"
import { Violation } from "../rules/Violation.ts"
import * as Rules from "./VersionRules.ts"

/**
 * The machine's versions in the previous and the next program, and the user's `invariant` and
 * `isRefusal` for the newest version.
 */
export interface Programs {
  readonly previous: Chain
  readonly next: Chain
  readonly invariant: Invariant<unknown, unknown, unknown> | undefined
  readonly isRefusal: IsRefusal
}

interface Held {
  readonly definition: Definition
  readonly state: unknown
}

interface Command {
  readonly bytes: Uint8Array
  /** Present only for the command of a timer: the version of the machine that set the timer. */
  readonly version?: number
}

/**
 * In production, the switch to the new version could come after any command. So the conversion of
 * the state is tried after each command of the log, up to this many times.
 */
const trialsMax = 100

const find = (chain: Chain, wanted: number): Definition | undefined => chain.find(({ version }) => version === wanted)

class Fold {
  readonly #programs: Programs
  #trials = 0

  constructor(programs: Programs) {
    this.#programs = programs
  }

  /**
   * Returns both programs' definitions of a version. Returns `undefined` if the next program lacks
   * the version or has the same reducer for it, because there is then nothing to compare.
   */
  #twinsOf(previous: Definition): Rules.Twins | undefined {
    const next = find(this.#programs.next, previous.version)
    return next === undefined || next.reducer === previous.reducer ? undefined : { previous, next }
  }

  #inNextProgram(held: Held): Held {
    const twins = this.#twinsOf(held.definition)
    return twins === undefined ? held : { definition: twins.next, state: Rules.restored(twins, held.state) }
  }

  #switched(held: Held, { beginning, version }: VersionEntries.VersionEntry): Held {
    const earlier = find(this.#programs.previous, version)
    const definition = earlier ?? find(this.#programs.next, version)
    if (definition === undefined || version <= held.definition.version) return held
    if (beginning !== undefined) return { definition, state: definition.reducer.initial }
    const from = earlier === undefined ? this.#inNextProgram(held) : held
    return { definition, state: Rules.converted(from.definition, definition, from.state) }
  }

  #tryConversions(held: Held, bytes: Uint8Array): void {
    const following = find(this.#programs.next, held.definition.version + 1)
    if (following?.conversions === undefined || this.#trials++ >= trialsMax) return
    const { definition, state } = this.#inNextProgram(held)
    Rules.converted(definition, following, state)
    Rules.checkCommandConversion(definition, following, bytes, this.#programs.isRefusal)
  }

  #executed(
    { definition, state: before }: Held,
    bytes: Uint8Array,
    at: EntryId,
    isTimer: boolean
  ): Applied<Held, Command, void> {
    const { invariant, isRefusal, next } = this.#programs
    const { codecs, version } = definition
    const command = codecs.command.decode(bytes)
    // Report bugs only in the newest version, because the deployment may be meant to fix a bug in
    // an older version.
    const isNewest = definition === Arr.lastNonEmpty(next)
    const { events = [], result, state, timers = {} } = Result.getOrThrowWith(
      Result.try(() => Rules.applied(definition, before, bytes, at)),
      (error) => (isNewest ? bugIn(isRefusal, error, at.index, before, command, isTimer) : undefined) ?? error
    )
    const following = find(next, version + 1)
    if (following !== undefined) Rules.checkEvents(definition, following, events)
    if (isNewest && invariant !== undefined) {
      observerOf(invariant)(state, { before, command, result, index: at.index }, (problem, name) => {
        throw new Violation(name, problem)
      })
    }
    const encoded = Array.from(
      entriesOf(timers),
      ([name, timer]) =>
        [name, timer && { ...timer, command: { version, bytes: codecs.command.encode(timer.command) } }] as const
    )
    return { state: { definition, state }, result: undefined, timers: new Map(encoded) }
  }

  readonly apply = (before: Held, command: Command, at: EntryId): Applied<Held, Command, void> => {
    const entry = VersionEntries.decode(command.bytes)
    if (entry !== undefined) return { state: this.#switched(before, entry), result: undefined }
    const { declared, version } = before.definition
    const { version: from = version } = command
    const bytes = from === version
      ? command.bytes
      : versionSchemasOf(this.#programs.next).convert(command.bytes, from, version)
    const isTimer = command.version !== undefined
    const both = isTimer ? undefined : this.#twinsOf(before.definition)
    // If the previous program doesn't know a command, the leader accepts it only once all servers
    // run the next program. So from such a command on, the replay uses the next program.
    const isNew = CommandLevels.read(bytes).level > (declared().levels?.supported ?? 0)
      || (both !== undefined && Rules.isAddition(both, bytes))
    const held = isNew ? this.#inNextProgram(before) : before
    const twins = this.#twinsOf(held.definition)
    if (twins !== undefined) {
      Rules.checkCommand(twins, bytes)
      Rules.checkSameRules(twins, held.state, bytes, at)
    }
    const outcome = this.#executed(held, bytes, at, isTimer)
    const following = find(this.#programs.next, version + 1)
    if (following?.conversions?.isKnown !== undefined && !isTimer) {
      const { definition, state } = this.#inNextProgram(held)
      Rules.checkKnown(definition, following, state, bytes, at)
    }
    this.#tryConversions(outcome.state, bytes)
    return outcome
  }
}

/** Replays `log`, and returns the first mistake that it reveals in the user's two programs. */
export const mistakeIn = (programs: Programs, log: ReadonlyArray<Committed>): Violation | undefined => {
  const commands = new Map<number, Command>()
  const entries = log.map(({ command: bytes, index, term }) => {
    if (!isBookkeeping(bytes)) commands.set(index, { bytes })
    const timeMs = TimeEntries.decode(bytes)
    return { index, term, id: index, timeMs, elapsedMs: KeyEntries.elapsedIn(bytes), key: keyIn(bytes) }
  })
  const [definition] = programs.previous
  const initial: Held = { definition, state: definition.reducer.initial }
  let mistake: Violation | undefined
  replay({ initial, apply: new Fold(programs).apply, respond: () => {} }, entries, commands, (error) => {
    if (error instanceof Violation) mistake ??= error
  })
  const previous = Arr.lastNonEmpty(programs.previous)
  const next = find(programs.next, previous.version)
  return mistake ?? (next && Rules.editIn({ previous, next }))
}
