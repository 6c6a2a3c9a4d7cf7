/** The commands of `titan queue` that show and remove schedules. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type * as JobQueue from "../../features/queue/JobQueue.ts"
import { shellWord } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as Shown from "../store/KeyFormatting.ts"
import * as Table from "../text/Table.ts"
import { refused, shown } from "./Jobs.ts"
import * as Options from "./Options.ts"
import * as Payload from "./Payload.ts"

const scheduleJson = (one: JobQueue.JobSchedule<string>) => ({ ...one, payload: Payload.parse(one.payload) })

export const list = Command.make(
  "schedules",
  { name: Options.name, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    const all = yield* Options.read(flags, flags.name, (queue) => Stream.runCollect(queue.schedules))
    const rows = all.map(({ name, next, payload = "", schedule, timeZone }) => [
      ...[name, schedule, timeZone].map(Shown.text),
      next.toISOString(),
      shown(payload)
    ])
    yield* Client.print(
      flags,
      all.map(scheduleJson),
      Table.format([["NAME", "SCHEDULE", "TIME ZONE", "NEXT", "PAYLOAD"], ...rows])
    )
  })
).pipe(Command.withDescription("List the schedules that add jobs to a queue"))

const scheduleName = Argument.String("NAME").pipe(Argument.withDescription("Name of the schedule"))

export const remove = Command.make(
  "unschedule",
  { name: Options.name, schedule: scheduleName, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    const { name, schedule } = flags
    if (!(yield* Options.write(flags, name, (queue) => queue.unschedule(schedule)))) {
      const reason = `the queue ${JSON.stringify(name)} has no schedule ${JSON.stringify(schedule)}`
      return yield* refused("ScheduleNotFound", `${reason}; titan queue schedules ${shellWord(name)} lists them`)
    }
    yield* Client.print(flags, { unscheduled: schedule }, `${Shown.text(schedule)} unscheduled`)
  })
).pipe(Command.withDescription("Remove a schedule, and keep the jobs that it has added. Exit code 3: no such schedule"))
