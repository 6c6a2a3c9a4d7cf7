/** The processor time that an event costs in a test cluster, at one event per simulated minute. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { type CommandContext, serveInMemory } from "../../src/promise.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { type Periodic, periodic } from "../../test/testing/cluster/periodic.ts"
import { cell } from "../harness/table.ts"

const events = 360
const warmUpMs = 120 * 60_000

/** Returns the milliseconds per event. */
const measure = Effect.fnUntraced(function*(advance: (ms: number) => Effect.Effect<void>) {
  yield* advance(warmUpMs)
  const before = process.cpuUsage()
  yield* advance(events * 60_000)
  const { system, user } = process.cpuUsage(before)
  return (system + user) / 1000 / events
})

const withEffect = ({ options, run }: Periodic): Effect.Effect<number> =>
  Effect.raceFirst(Effect.andThen(Effect.orDie(run(Effect.void)), Effect.never), measure(TestClock.adjust)).pipe(
    Effect.provide(TestCluster.layer(options))
  )

const alarm = {
  initial: {},
  apply: (_state: object, command: string, at: CommandContext<string>): void =>
    at.setTimer("next", at.timeMs + 60_000, command)
}

const serve = () => serveInMemory({ machines: { alarm } })

const withPromises = (begin: (titan: Awaited<ReturnType<typeof serve>>) => unknown): Effect.Effect<number> =>
  Effect.acquireUseRelease(
    Effect.promise(serve),
    (titan) =>
      Effect.andThen(
        Effect.sync(() => void begin(titan)),
        measure((ms) => Effect.promise(() => titan.clock.advance(ms)))
      ),
    (titan) => Effect.promise(() => titan.close())
  )

const rows: Record<string, Effect.Effect<number>> = {
  ...Object.fromEntries(Object.entries(periodic).map(([name, work]) => [name, withEffect(work)])),
  "cron job, one server": withEffect({ ...periodic["cron job"], options: { size: 1 } }),
  "cron job, serveInMemory": withPromises((titan) => titan.cron.run("sweep", "* * * * *", () => {})),
  "timer, serveInMemory": withPromises((titan) => titan.machine("alarm").propose("ring"))
}

export const bench = Effect.gen(function*() {
  const msPerEvent: Record<string, number> = {}
  for (const [name, row] of Object.entries(rows)) {
    const ms = yield* row
    msPerEvent[name] = ms
    yield* Console.log(`${name.padEnd(24)}${cell(ms, 6, 2)} ms per event`)
  }
  return { msPerEvent }
})
