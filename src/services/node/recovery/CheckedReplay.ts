/**
 * Checks, when a server starts, that this program computes the same results and states from the log
 * as the previous process did. Before the node runs, this module applies the entries for which the
 * previous process has stored checksums (`ChecksumKeeper.ts`), and refuses to start if the new
 * checksums differ.
 *
 * A false refusal could stop a whole cluster. So stored checksums count only if both the snapshot
 * at which they begin and the entry at which they end are on the disk.
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import { refusing } from "../../machine/compatibility/StartupCheck.ts"
import { refused } from "../../machine/compatibility/StateRestoring.ts"
import { isFailure } from "../../machine/encoding/Reply.ts"
import * as UpgradeAdvice from "../../machine/guards/UpgradeAdvice.ts"
import { hostedBy, newestOf } from "../../machine/interface/HostedMachines.ts"
import { comparable } from "../../machine/interface/StateHashing.ts"
import type { StateMachine } from "../../StateMachine.ts"
import { unnamed } from "../../status/StateComparison.ts"
import type { Recovered, Storage, StorageError } from "../../Storage.ts"
import { shellWord } from "../../text/Wording.ts"
import type { Restored } from "../apply/Applier.ts"
import type { Beginning } from "../checksums/ChecksumKeeper.ts"
import * as Checksums from "../checksums/Checksums.ts"
import { readVerdict } from "../comparisons/OwnVerdict.ts"
import * as Runtime from "../comparisons/Runtime.ts"
import { StateHashes } from "../comparisons/StateHashes.ts"
import { applyBlock } from "./Replay.ts"

type Machine = StateMachine["Service"]
type Notes = NonNullable<Storage["Service"]["checksumNotes"]>

export interface Expected extends Omit<Checksums.Note, "results"> {
  readonly results: Checksums.Checksums
  readonly path: string
}

const unreadable = Effect.logWarning("cannot read the noted checksums, so this start does not check its replay")

/** Returns the checksums that a replay of this log must have, if they are known. */
export const findExpected = Effect.fnUntraced(function*(
  storage: {
    readonly checksumNotes?: Pick<Notes, "path" | "read"> | undefined
    readonly verdictNotes?: Pick<Notes, "read"> | undefined
  },
  { entries, movesTo = 0, prev, snapshot }: Pick<Recovered, "entries" | "movesTo" | "prev" | "snapshot">
): Effect.fn.Return<Expected | undefined, unknown> {
  const { checksumNotes, verdictNotes } = storage
  const base = snapshot.last.index
  if (checksumNotes === undefined || prev.index > base || prev.index < movesTo) return undefined
  const bytes = yield* checksumNotes.read
  if (bytes === undefined) return undefined
  const note = yield* Effect.try(() => Checksums.notes.decode(bytes))
  const { index, term } = note.last
  const results = note.results.find(({ after }) => after === base)?.checksums
  if (results === undefined || index <= base || entries[index - prev.index - 1]?.term !== term) return undefined
  // The checksums of a diverged server describe its wrong state, so ignore them.
  if ((yield* readVerdict(verdictNotes?.read ?? Effect.undefined)).length > 0) return undefined
  return { ...note, results, path: checksumNotes.path }
}, Effect.catch(() => Effect.as(unreadable, undefined)))

const adviceFor = (machine: Machine, name: string, path: string): string => {
  const hosted = hostedBy(machine).all.find((one) => (one.name || unnamed) === name)
  const hasVersions = UpgradeAdvice.callFor(newestOf(hosted)) !== undefined
  const next = ", and put the new rule into the next version (docs/change-machines.md#edit-a-handler)"
  return "A handler, or a function that it calls, has changed, or it or a schema is not pure. Start the version of the "
    + `program that ran here last${hasVersions ? next : ""}. `
    + `To accept the difference, which may undo acknowledged commands, run this and start again: rm ${shellWord(path)}`
}

const report = (
  { engine, runtime }: Expected,
  found: string,
  advice: string,
  instability: string | undefined
): Effect.Effect<void, StorageError> => {
  const problem = runtime === Runtime.current()
    ? found
    : `${found}. ${Runtime.mayBeCause}: it had ${runtime ?? "unknown versions"}, and has ${Runtime.current()}`
  if (instability !== undefined) return Effect.logWarning(`${problem}. The machine starts, because ${instability}`)
  // A handler may have stored the message of a built-in error, which differs between versions of
  // V8. So under another V8, a difference doesn't prove that the program has changed, and only
  // causes a warning.
  return engine === Checksums.engine()
    ? Effect.fail(refused(problem, advice))
    : Effect.logWarning(`${problem}. This server starts, because the cause may be its other version of Node`)
}

/** The number of entries that are applied between two yields. */
const sliceEntries = 256

/** A start that applies this many entries says so, because it may take long and answers nobody. */
const manyEntries = 1000

export interface Replayed extends Beginning {
  readonly restored: Restored
  /** True if `apply` has thrown (`FailedCommands.ts`). */
  readonly hasFailed: boolean
}

/**
 * Applies the entries after the snapshot that `machine` has restored, and compares the checksums
 * with `expected`. Without `expected`, it applies nothing.
 */
export const run = Effect.fnUntraced(function*(
  machine: Machine,
  restored: Restored,
  { entries, prev }: Recovered,
  expected: Expected | undefined
): Effect.fn.Return<Replayed, StorageError> {
  const { stateHashing } = machine
  const base = { index: restored.last.index, reading: Checksums.read(stateHashing) }
  if (expected === undefined) return { restored, base, states: Checksums.noStates, hasFailed: false }
  const count = expected.last.index - base.index
  if (count >= manyEntries) {
    yield* Effect.annotateLogs(Effect.logInfo("applying the log since the last snapshot"), { entries: count })
  }
  const at = { sessions: restored.sessions, level: restored.level, index: base.index }
  let hasFailed = false
  const apply: Machine["apply"] = (commands) =>
    Effect.tap(machine.apply(commands), (results) => Effect.sync(() => hasFailed ||= results.some(isFailure)))
  const applyUpTo = Effect.fnUntraced(function*(index: LogIndex) {
    while (at.index < index) {
      const end = Math.min(index, at.index + sliceEntries)
      yield* applyBlock({ ...machine, apply }, at, entries.slice(at.index - prev.index, end - prev.index))
      yield* Effect.yieldNow
    }
  })
  const compare = (what: string, noted: Checksums.Checksums, found: Checksums.Checksums) =>
    Effect.forEach(Checksums.findDifferent(noted, found), (name) => {
      const instability = comparable(stateHashing).get(name)?.replay?.()?.instability
      const subject = name === unnamed ? "the state machine" : `the state machine ${name}`
      const range = `entries ${base.index + 1} to ${at.index}`
      const problem = `${subject} computes ${what} from ${range} than before this server stopped`
      return report(expected, problem, adviceFor(machine, name, expected.path), instability)
    })
  let states = Checksums.noStates
  if (expected.states.index > base.index) {
    yield* applyUpTo(expected.states.index)
    const hashed = yield* new StateHashes(() => 0).hash(yield* Checksums.copyStates(stateHashing))
    states = { index: at.index, checksums: Checksums.ofStates(hashed) }
    yield* compare("a different state", expected.states.checksums, states.checksums)
  }
  yield* applyUpTo(expected.last.index)
  yield* compare("different results", expected.results, Checksums.resultsSince(stateHashing, base.reading))
  return {
    restored: { ...restored, last: expected.last, ...(at.level && { level: at.level }) },
    base,
    states,
    hasFailed
  }
}, refusing)
