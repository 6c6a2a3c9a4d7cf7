/** Replays a source for one machine, and compares the outcome with what the servers have stored. */
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import type { Entry } from "../../domain/Entry.ts"
import type { Service } from "../../services/machine/interface/MachineService.ts"
import type { StateHashing } from "../../services/machine/interface/StateHashing.ts"
import { restoreContent } from "../../services/node/apply/Applier.ts"
import * as Checksums from "../../services/node/checksums/Checksums.ts"
import { StateHashes } from "../../services/node/comparisons/StateHashes.ts"
import * as Replay from "../../services/node/recovery/Replay.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"
import type { StorageError } from "../../services/Storage.ts"
import { listed } from "../../services/text/Wording.ts"
import { HistoryError, notKept } from "./HistoryError.ts"
import { besideStore } from "./OneMachine.ts"
import { type Options as RecorderOptions, Recorder } from "./Recorder.ts"
import type { Check, Content, Source } from "./Sources.ts"
import type { AnyStep } from "./Steps.ts"

export interface Options extends RecorderOptions {
  readonly name: string
  readonly isAlone: boolean
}

/** The entries whose steps are in memory at once. */
const blockEntries = 32

/** A machine with the state of a snapshot. */
const restored = Effect.fnUntraced(function*(options: Options, content: Content) {
  const { isAlone, name } = options
  const recorder = new Recorder(options)
  const { service } = recorder
  const names = new Set<string>(isAlone ? [name] : [])
  const machine: Service = isAlone
    ? Replay.guarded(service, Number.MAX_SAFE_INTEGER)
    : besideStore(name, service, names)
  // The checksum comes last, and a restore may stop early or fail at damaged bytes.
  yield* Stream.runDrain(content)
  const { level, needsReplay, sessions } = yield* restoreContent(machine, content)
  if (needsReplay) {
    return yield* notKept("this directory was restored, and has not run since; replay the archive instead")
  }
  const own = service.stateHashing as StateHashing
  const hashing: StateHashing = isAlone ? own : Object.create(own, { name: { value: name } })
  return { machine, recorder, names, hashing, level, sessions }
})

const statesOf = (hashing: StateHashing): Effect.Effect<Checksums.Checksums> =>
  Effect.flatMap(
    Checksums.copyStates(hashing),
    (copies) => Effect.map(new StateHashes(() => 0).hash(copies), Checksums.ofStates)
  )

const verify = Effect.fnUntraced(
  function*(options: Options, hashing: StateHashing, since: Checksums.Reading, check: Check) {
    // Such a machine has another state in each process.
    if (hashing.replay?.()?.instability !== undefined) return
    const [what, noted, found] = "results" in check
      ? ["other results", check.results, Checksums.resultsSince(hashing, since)]
      : [
        "another state",
        "states" in check ? check.states : yield* statesOf((yield* restored(options, check.snapshot)).hashing),
        yield* statesOf(hashing)
      ]
    if (Checksums.findDifferent(noted, found).length === 0) return
    const message = `up to entry ${check.index}, these handlers compute ${what} than the servers did. Replay with the `
      + "handlers that ran then. To try a change, declare it as the next version, and pass upgrade: true"
      + ("snapshot" in check ? `. To go on from the servers' state, pass from: ${check.index + 1}` : "")
    return yield* new HistoryError({ reason: "Differs", message })
  }
)

/** Divides entries into blocks, and puts each check behind its entry. */
function* tasksOf(entries: ReadonlyArray<Entry>, checks: Array<Check>): Generator<ReadonlyArray<Entry> | Check> {
  for (let at = 0; at < entries.length;) {
    const { index } = entries[at] as Entry
    const block = entries.slice(at, at + Math.min(blockEntries, (checks[0]?.index ?? Infinity) - index + 1))
    at += block.length
    yield block
    while (checks[0]?.index === index + block.length - 1) yield checks.shift() as Check
  }
}

/** A machine logs its failed commands as a server would, but the steps have them. */
const quietly = Effect.provideService(References.MinimumLogLevel, "None")

export const run = Effect.fnUntraced(function*(
  source: Source,
  options: Options
): Effect.fn.Return<Stream.Stream<AnyStep, HistoryError | StorageError>, HistoryError | StorageError> {
  const { hashing, level, machine, names, recorder, sessions } = yield* restored(options, source.content)
  const state: Replay.State = { sessions, level, index: source.base }
  const since = Checksums.read(hashing)
  const checks = [...source.checks]
  const perform = (task: ReadonlyArray<Entry> | Check): Effect.Effect<void, HistoryError | StorageError> =>
    "index" in task ? verify(options, hashing, since, task) : quietly(Replay.applyBlock(machine, state, task))
  const range = `the entries ${Math.max(options.from, source.base + 1)} to ${source.last}`
  let hasSteps = false
  const take = (): ReadonlyArray<AnyStep> => {
    hasSteps ||= recorder.steps.length > 0
    return recorder.steps.splice(0)
  }
  // An empty stream would look like a history without the fault that its reader seeks.
  const checkFound = Effect.suspend(() => {
    if (hasSteps) return Effect.void
    if (names.has(options.name)) return Effect.fail(notKept(`${range} have no command of the machine ${options.name}`))
    const others = listed([...names].filter((name) => databaseOf(name) === undefined)) || "none"
    const advice = "Check the name and the range. If it ran without the store, pass alone: true"
    return Effect.fail(notKept(`the cluster had no machine ${options.name}; it had ${others}. ${advice}`))
  })
  const checked = source.checks.at(-1)?.index ?? 0
  const unchecked = checked < options.from || checked === 0 ? "them" : `those after ${checked}`
  yield* Effect.logInfo(
    `replaying ${range}${checked < source.last ? `; no stored checksum verifies ${unchecked}` : ""}`
  )
  return source.entries.pipe(
    Stream.flatMap((entries) => Stream.fromIterable(tasksOf(entries, checks), { chunkSize: 1 })),
    Stream.flatMap((task) => Stream.fromIterableEffect(Effect.map(perform(task), take))),
    Stream.onEnd(checkFound)
  )
})
