/**
 * Draws the pictures of an election and of a failover in `docs`, from a simulated run of three
 * servers. `npm run docs:pictures` runs this.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { CurrentRecorder, Recorder } from "../../src/testing/picture/Recorder.ts"
import type { RecordedCall, Recording } from "../../src/testing/picture/Recording.ts"
import * as RunRecording from "../../src/testing/picture/RunRecording.ts"
import { Simulator } from "../../src/testing/simulation/Simulator.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { causesOf } from "../../src/ui/picture/model/Causes.ts"
import { eventAt, has, makeRun, type Run } from "../../src/ui/picture/model/Run.ts"
import { drawStill } from "../ui/picture/draw/Still.ts"
import { readColors } from "../ui/picture/draw/SvgPen.ts"

const root = join(import.meta.dirname, "../..")

/** Writes a value, crashes the leader, and writes another value at once. */
const record = (): Recording => {
  const simulator = new Simulator({ seed: 3 })
  const recorder = new Recorder(() => simulator.nowMs, {
    happenings: 100_000,
    states: 10_000,
    snapshotBytes: 512 << 20
  })
  const calls: Array<RecordedCall> = []
  const program = Effect.gen(function*() {
    const after = (delayMs: number, arrive: () => void) => void simulator.after(delayMs, arrive)
    const network = { delayMsMin: 2, delayMsMax: 6, after }
    const cluster = yield* TestCluster.make({ size: 3, seed: 5, stateMachine: KeyValueStore.layer, network })
    const store = KeyValueClient.make(cluster.client)
    const put = Effect.fnUntraced(function*(value: string) {
      const fromMs = simulator.nowMs
      yield* store.put("greeting", value)
      const text = `put greeting ${value}`
      calls.push({ client: "client", fromMs, toMs: simulator.nowMs, text, result: null, outcome: "Done" })
    })
    yield* put("hello")
    yield* Effect.sleep(400)
    yield* cluster.crash((yield* cluster.leader) ?? "nobody")
    yield* put("hello again")
    yield* Effect.sleep(100)
  })
  const scope = Scope.makeUnsafe()
  const context = Context.make(Scope.Scope, scope).pipe(Context.add(CurrentRecorder, { recorder }))
  const exit = simulator.run(Effect.provideContext(program, context))
  if (exit === undefined || Exit.isFailure(exit)) throw new Error(`the run has failed: ${JSON.stringify(exit)}`)
  return RunRecording.make(recorder, { title: "A failover", violation: undefined, replay: null, calls })
}

const words = {
  Crash: "crashes",
  Vote: "votes for it",
  Leader: "becomes the leader",
  Append: "stores the value",
  Commit: "knows that a majority has it"
} as const

/** Returns the words beside the events. */
const label = (run: Run, events: ReadonlySet<number>): ReadonlyMap<number, string> =>
  new Map([...events].flatMap((event): ReadonlyArray<[number, string]> => {
    const recorded = eventAt(run, event)
    if (has(recorded, "Election")) {
      return [[event, recorded.changes["role"] === "PreCandidate" ? "hears no leader" : "asks for votes"]]
    }
    const mark = (["Crash", "Vote", "Leader", "Append", "Commit"] as const).find((mark) => has(recorded, mark))
    return mark === undefined ? [] : [[event, words[mark]]]
  }))

const run = makeRun(record())
const { events } = run.recording
const find = (isIt: (event: typeof events[number]) => boolean, from = 0): number => {
  const found = events.findIndex((event, i) => i >= from && isIt(event))
  if (found < 0) throw new Error("the run lacks an event that the pictures show")
  return found
}

const colors = readColors(readFileSync(join(root, "src/ui/style/base.css"), "utf8"))

const write = (file: string, title: string, events: ReadonlySet<number>): void =>
  writeFileSync(join(root, "docs", file), drawStill(run, { title, events, labels: label(run, events), colors }))

const leader = find((event) => has(event, "Leader"))
write("election.svg", "Three servers elect a leader", new Set(causesOf(run, leader)))

const crash = find((event) => has(event, "Crash"))
const applied = find((event) => has(event, "Apply"), crash)
const story = causesOf(run, applied).filter((event) => event > crash && event !== applied)
write(
  "failover.svg",
  "The leader crashes, and another server takes over and stores the next value",
  new Set([crash, ...story])
)
