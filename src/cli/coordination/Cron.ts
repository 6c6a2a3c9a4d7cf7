/** `titan cron`: runs commands on a schedule, and shows past and planned runs. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { RequestError } from "../../features/coordination/RequestError.ts"
import * as History from "../../features/cron/CronHistory.ts"
import * as CronJob from "../../features/cron/CronJob.ts"
import { jobKey } from "../../features/cron/CronRecords.ts"
import * as CronRun from "../../features/cron/CronRun.ts"
import { defaults, missedMax, runsMax } from "../../features/cron/Limits.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { StopRequest } from "../../services/scheduling/StopRequest.ts"
import { duration, shellWord } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import * as Executable from "../Executable.ts"
import { CommandFailed, usageError } from "../ExitCodes.ts"
import * as Sources from "../settings/Sources.ts"
import { Stopping } from "../Signals.ts"
import * as KeyFormatting from "../store/KeyFormatting.ts"
import * as StoreRequest from "../store/StoreRequest.ts"
import * as Duration from "../text/Duration.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as SignalRelay from "./child/SignalRelay.ts"
import * as LockFlags from "./LockFlags.ts"
import * as RefusalMonitor from "./RefusalMonitor.ts"
import * as RunWhileHeld from "./RunWhileHeld.ts"

/** The number of planned runs that are shown. */
const plannedMax = 3

const read = <A, E extends Client.Refusal>(flags: Client.Flags, ask: Effect.Effect<A, E, KeyValueClient>) =>
  StoreRequest.read(flags, (store) => Effect.provideService(ask, KeyValueClient, store))

const time = (at: Date): string => at.toISOString().replace(/\.000Z$/, "Z")

const took = ({ endedAt, startedAt }: CronJob.PastRun): string =>
  endedAt === undefined ? "-" : duration(endedAt.getTime() - startedAt.getTime())

/** Returns the text that is shown in place of the next run's time if no run is planned. */
const whyNone = ({ isPaused }: Pick<CronJob.JobStatus, "isPaused">): string =>
  isPaused ? "none: the job is paused" : "none: no program has this job"

const list = Effect.fnUntraced(function*(flags: Client.Flags) {
  const jobs = yield* read(flags, CronJob.list)
  const rows = jobs.map(({ isPaused, last, name, next, schedule, timeZone }) => [
    KeyFormatting.text(name),
    schedule,
    timeZone,
    last === undefined ? "-" : time(last.at),
    last?.status ?? "-",
    next === undefined ? whyNone({ isPaused }) : time(next)
  ])
  yield* Client.print(
    flags,
    jobs,
    Table.format([["JOB", "SCHEDULE", "TIME ZONE", "LAST RUN", "STATUS", "NEXT RUN"], ...rows])
  )
})

const show = Effect.fnUntraced(function*(flags: Client.Flags, name: string) {
  const [job, runs, times] = yield* StoreRequest.read(
    flags,
    (store) =>
      Effect.provideService(
        Effect.all([
          History.status(store, name),
          CronJob.runs(name),
          CronJob.planned(name, { limit: plannedMax })
        ], { concurrency: "unbounded" }),
        KeyValueClient,
        store
      )
  )
  if (job === undefined && runs.length === 0) return yield* unknownJob(name, scheduling)
  const planned = job?.next === undefined ? [] : times
  const rows = runs.toReversed().map((run) => [
    time(run.at),
    run.status,
    KeyFormatting.text(run.label) || "-",
    took(run),
    run.error === undefined ? "" : KeyFormatting.text(run.error)
  ])
  const next = planned.map((at) => [time(at), "planned"])
  yield* Client.print(
    flags,
    { name, programs: job?.programs, isPaused: job?.isPaused, runs, planned },
    [
      Table.format([["TIME", "STATUS", "LABEL", "TOOK", "ERROR"], ...rows, ...next]),
      ...(planned.length === 0 ? [`next run: ${whyNone(job ?? { isPaused: false })}`] : [])
    ].join("\n")
  )
})

/**
 * Advice that is added to "there is no job", for users who typed `titan cron -- COMMAND` without a
 * job and a schedule.
 */
const scheduling = "; to schedule a command, write titan cron JOB SCHEDULE -- COMMAND"

const unknownJob = (name: string, advice = ""): CommandFailed =>
  Client.toFailed({
    _tag: "JobNotFound",
    message: `there is no job ${JSON.stringify(name)}${advice}`
  })

interface Change {
  /** Requests the change. Returns false or `undefined` if there is no such job. */
  readonly ask: (name: string) => Effect.Effect<Date | boolean | undefined, RequestError, KeyValueClient>
  readonly done: (name: string) => readonly [json: Readonly<Record<string, string>>, text: string]
}

/** The request and the output of each flag that needs only a job's name, such as `--pause`. */
const changes: Readonly<Record<"delete" | "start" | "pause" | "resume", Change>> = {
  delete: {
    ask: CronJob.remove,
    done: (name: string) => [{ deleted: name }, `${KeyFormatting.text(name)} and its past runs are deleted`]
  },
  start: {
    ask: CronJob.start,
    done: (
      name: string
    ) => [{ started: name }, `${KeyFormatting.text(name)} runs now, if a program has it and no run lasts`]
  },
  pause: {
    ask: CronJob.pause,
    done: (name: string) => [{ paused: name }, `${KeyFormatting.text(name)} begins no more runs until --resume`]
  },
  resume: { ask: CronJob.resume, done: (name: string) => [{ resumed: name }, `${KeyFormatting.text(name)} goes on`] }
}

const change = Effect.fnUntraced(function*(flags: Client.Flags, name: string, { ask, done }: Change) {
  const answer = yield* Client.write(flags, (store) => Effect.provideService(ask(name), KeyValueClient, store))
  if (answer === undefined || answer === false) return yield* unknownJob(name)
  const [json, text] = done(name)
  yield* Client.print(flags, json, text)
})

interface RunFlags extends Client.Flags, LockFlags.Given {
  readonly schedule: string
  readonly timeZone: string
  readonly missed: number
  readonly overlap: "wait" | "skip" | "parallel"
  readonly restarts: number
  readonly timeLimit: Option.Option<string>
}

/** Runs the command at each time of the schedule, until a signal ends this program. */
const run = Effect.fnUntraced(function*(flags: RunFlags) {
  const { missed, name, overlap, restarts, schedule, timeZone } = flags
  const missing = Executable.missingArgument("cron", ["JOB", "SCHEDULE"], flags, yield* Sources.Sources)
  if (missing !== undefined) return yield* missing
  // Without quotes, a shell splits the schedule into arguments, and replaces each * by file names.
  if (!/[\s@]/.test(schedule)) {
    return yield* usageError(
      `the schedule ${
        JSON.stringify(schedule)
      } has only one field: put all fields into one pair of quotes, as in titan cron ${
        shellWord(name)
      } "0 3 * * *" -- COMMAND`
    )
  }
  const command = yield* LockFlags.readCommand("cron", { ...flags, name: `${shellWord(name)} "0 3 * * *"` })
  // Exit with 0 after a signal, so that a service manager doesn't take the stop for a failure.
  const stopping = yield* Stopping
  stopping.exitCode = 0
  const perform = Effect.fnUntraced(function*(held: CronJob.Run) {
    const environment = { TITAN_CRON_TIME: time(held.at) }
    const { exitCode, isStopped } = yield* RunWhileHeld.run({ ...command, environment }, held)
    if (isStopped) return yield* Effect.interrupt
    if (exitCode !== 0) return yield* new CommandFailed({ exitCode, message: `exit code ${exitCode}` })
  })
  const limit = Option.isNone(flags.timeLimit)
    ? {}
    : { timeLimit: yield* Duration.parseMs("--time-limit", flags.timeLimit.value) }
  const options = { ...LockFlags.ofLock(flags, command), timeZone, missed, overlap, restarts, ...limit }
  const job = CronRun.run(name, schedule, perform, options).pipe(
    Effect.provideService(StopRequest, SignalRelay.stopAsked)
  )
  yield* RunWhileHeld.withStore(flags, Effect.as(Effect.raceFirst(job, RefusalMonitor.refusal(jobKey(name))), 0))
})

export const command = Command.make("cron", {
  name: Argument.String("JOB").pipe(
    Argument.optional,
    Argument.withDescription(`Name of a job. Alone, it shows the last ${runsMax} runs of the job and the next ones`)
  ),
  schedule: Argument.String("SCHEDULE").pipe(
    Argument.optional,
    Argument.withDescription(
      "Cron expression, such as \"0 3 * * *\". The command gets the time of its run as TITAN_CRON_TIME"
    )
  ),
  command: LockFlags.command,
  timeZone: Flag.String("time-zone").pipe(
    Flag.withDefault("UTC"),
    Flag.withDescription("Time zone of the schedule, such as Europe/Berlin; default UTC")
  ),
  missed: WholeNumber.flag("missed").pipe(
    Flag.withDefault(defaults.missed),
    Flag.withDescription(
      `Number of missed runs to make up for, at most ${missedMax}; default ${defaults.missed}, the latest`
    )
  ),
  overlap: Flag.Literals("overlap", ["wait", "skip", "parallel"]).pipe(
    Flag.withDefault(defaults.overlap),
    Flag.withDescription(`What a run does if the previous one still lasts; default ${defaults.overlap}`)
  ),
  restarts: WholeNumber.flag("restarts").pipe(
    Flag.withDefault(defaults.restarts),
    Flag.withDescription(
      `How often another machine repeats a run whose machine has died or lost its connection for longer than --ttl; default ${defaults.restarts}`
    )
  ),
  timeLimit: PlainFlag.optionalText(
    "time-limit",
    "Longest time for a run, such as 10min. Then the command gets SIGTERM, and SIGKILL after --grace; the run has failed"
  ),
  start: PlainFlag.boolean("start", "Start a run of the job now, on one of the machines that have it"),
  pause: PlainFlag.boolean("pause", "Begin no more runs of the job, on any machine, until --resume"),
  resume: PlainFlag.boolean("resume", "Let a paused job go on. It makes up for missed runs as --missed says"),
  delete: PlainFlag.boolean(
    "delete",
    "Delete the job and its past runs. Programs that still have the job create it again"
  ),
  ...LockFlags.flags,
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const name = Option.getOrUndefined(flags.name)
    const schedule = Option.getOrUndefined(flags.schedule)
    const [which, ...others] = (["delete", "start", "pause", "resume"] as const).filter((one) => flags[one])
    if (others.length > 0) return yield* usageError(`--${which} and --${others.join(" and --")}: give only one of them`)
    if (name === undefined) return yield* which ? usageError(`--${which}: name the job to ${which}`) : list(flags)
    if (which !== undefined) return yield* change(flags, name, changes[which])
    return yield* schedule === undefined ? show(flags, name) : run({ ...flags, name, schedule })
  })).pipe(
    Command.withDescription(
      "List the scheduled jobs, or show the runs of one job. With a schedule and a command, run the command at each time of the schedule, on one of the machines that call this with the same name"
    ),
    Command.withExamples([
      { command: "titan cron", description: "List all jobs, with the last and the next run of each" },
      { command: "titan cron report --start", description: "Make the report now, on one of the machines that have it" },
      {
        command: "titan cron report \"0 3 * * *\" -- ./make-report.sh",
        description: "Make a report each night; start this on every machine"
      }
    ])
  )
