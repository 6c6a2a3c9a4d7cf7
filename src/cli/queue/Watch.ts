/** `titan queue watch`: prints what happens to the jobs of a queue, until Ctrl-C. */
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as JobEvents from "../../features/queue/client/lookup/JobEvents.ts"
import { timeMax } from "../../features/queue/model/Limits.ts"
import { keysOf } from "../../features/queue/model/QueueKeys.ts"
import * as WatchStart from "../../layers/kv/client/WatchStart.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import * as Client from "../Client.ts"
import { stopGracefully, stopOnHangUps } from "../Signals.ts"
import * as KeyFormatting from "../store/KeyFormatting.ts"
import * as StoreRequest from "../store/StoreRequest.ts"
import * as OutputErrors from "../text/OutputErrors.ts"
import * as Options from "./Options.ts"

const detail = (event: JobEvents.JobEvent): ReadonlyArray<string> => {
  switch (event.type) {
    case "progress":
      return [JSON.stringify(event.progress)]
    case "retrying":
      return Number(event.at) < timeMax ? [`${event.isSuspended ? "until" : "at"} ${event.at.toISOString()}`] : []
    case "failed":
      return [event.error.split("\n", 1)[0] ?? ""]
    default:
      return []
  }
}

/** Example: `completed  welcome-ada`. */
const text = (event: JobEvents.JobEvent): string =>
  [
    ("isSuspended" in event ? "suspended" : event.type).padEnd("completed".length),
    KeyFormatting.text(event.id),
    ...detail(event)
  ].join("  ")

export const command = Command.make(
  "watch",
  { name: Options.name, ...Client.flags },
  (flags) =>
    Effect.gen(function*() {
      yield* stopGracefully
      yield* stopOnHangUps
      const events = StoreRequest.read(
        flags,
        Effect.fnUntraced(function*(store) {
          const { name } = yield* Effect.provideService(Options.open(flags.name), KeyValueClient, store)
          const announce = Console.error(`watching the jobs of ${KeyFormatting.text(name)}; Ctrl-C ends it`)
          // Print the announcement only once the watch's first revision is fixed. Scripts wait for
          // this line before they add jobs, and the watch must not miss those jobs.
          const start = Effect.tap(Effect.flatten(WatchStart.begin(store)), flags.json ? Effect.void : announce)
          const all = WatchStart.openAt(start, (from) => JobEvents.events(store, keysOf(name), from))
          yield* Stream.runForEach(all, (event) => Client.print(flags, event, text(event)))
        })
      )
      yield* Effect.raceFirst(events, OutputErrors.closed)
    })
).pipe(
  Command.withDescription("Print what happens to the jobs of a queue from now on, until Ctrl-C")
)
