/** `titan queue drain` and `titan queue delete`. */
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import type { QueueBusy } from "../../features/queue/client/JobErrors.ts"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Options from "./Options.ts"

const report = (flags: Client.Flags) => (removed: number) =>
  Client.print(flags, { removed }, `${counted(removed, "job")} removed`)

export const drain = Command.make(
  "drain",
  { name: Options.name, ...Client.flags },
  (flags) => Effect.flatMap(Options.write(flags, flags.name, (queue) => queue.drain), report(flags))
).pipe(Command.withDescription("Remove all jobs of a queue that wait, sleep or are delayed"))

const busy = (error: QueueBusy): CommandFailed => {
  const problem = `queue ${JSON.stringify(error.queue)} has ${counted(error.running, "running job")}`
  const message = `not applied: ${problem}; pause it and wait, or delete it with --force`
  return new CommandFailed({ ...Client.toFailed(error), message })
}

export const deleteQueue = Command.make(
  "delete",
  {
    name: Options.name,
    force: PlainFlag.boolean("force", "Also remove running jobs. Their workers stop them"),
    ...Client.flags
  },
  (flags) =>
    Options.write(
      flags,
      flags.name,
      (queue) => Effect.catchTag(queue.delete({ force: flags.force }), "QueueBusy", busy)
    ).pipe(
      Effect.flatMap(report(flags))
    )
).pipe(
  Command.withDescription(
    "Remove all jobs of a queue, with their records and logs, and its schedules. Its workers go on. Exit code 3: jobs are running"
  )
)
