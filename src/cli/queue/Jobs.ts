/** The commands of `titan queue` that show jobs and change them. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as JobQueue from "../../features/queue/JobQueue.ts"
import { errorLines } from "../../features/queue/model/AttemptErrors.ts"
import { states } from "../../features/queue/model/Job.ts"
import { shownOptions } from "../../features/queue/model/JobOptions.ts"
import { describeWorker } from "../../features/queue/model/WorkerName.ts"
import { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { counted, shellWord } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed, notMet, usageError } from "../ExitCodes.ts"
import * as Shown from "../store/KeyFormatting.ts"
import * as StoreRequest from "../store/StoreRequest.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as Add from "./Add.ts"
import * as Options from "./Options.ts"
import * as Payload from "./Payload.ts"
import { stepRows } from "./StepRows.ts"

type Job = JobQueue.Job<string, string>

/** The most requests that a command sends at the same time. */
const concurrency = 16

const limitDefault = 100

const json = ({ payload, result, ...job }: Job) => ({
  ...job,
  payload: Payload.parse(payload),
  ...(result === undefined ? {} : { result: Payload.parse(result) })
})

const time = ({ at }: Job): string => at === undefined ? "-" : at.toISOString()

export const shown = (text: string): string => Shown.value(new TextEncoder().encode(text))

const worker = (job: Job): string => job.worker === undefined ? "gone" : Shown.text(describeWorker(job.worker))

const row = (job: Job): ReadonlyArray<string> => [
  Shown.text(job.id),
  job.state,
  String(job.attempts),
  time(job),
  shown(job.payload ?? ""),
  shown(job.error?.split("\n", 1)[0] ?? ""),
  ...(job.state === "running" ? [worker(job)] : [])
]

const listQueues = Effect.fnUntraced(function*(flags: Client.Flags) {
  const queues = yield* StoreRequest.read(flags, (store) =>
    Stream.runCollect(Stream.mapEffect(
      JobQueue.names,
      (name) =>
        Effect.map(Effect.flatMap(Options.open(name), (queue) => queue.counts), (counts) => ({ name, ...counts })),
      { concurrency }
    )).pipe(Effect.provideService(KeyValueClient, store)))
  const rows = queues.map(({ delayed, failed, isPaused, name, running, stuck, waiting, workers }) => [
    Shown.text(name),
    ...[waiting, running, delayed, failed, workers].map(String),
    [isPaused && "paused", stuck && `${stuck} stuck`].filter(Boolean).join(", ")
  ])
  yield* Client.print(
    flags,
    queues,
    Table.format([["QUEUE", "WAITING", "RUNNING", "DELAYED", "FAILED", "WORKERS", ""], ...rows])
  )
})

/**
 * Returns whether the queue is paused. If it has no jobs, workers or schedules, `unused` is a
 * message that says so, because the user may have misspelt its name.
 */
const usageOf = Effect.fnUntraced(function*(name: string, queue: JobQueue.JobQueue<string, string>) {
  const { delayed, failed, isPaused, running, waiting, workers } = yield* queue.counts
  const isUsed = waiting + running + delayed + failed + workers > 0
    || Option.isSome(yield* Stream.runHead(queue.schedules))
  const message = "has no jobs, and no program works on it; titan queue list shows all queues"
  return { isPaused, unused: isUsed ? undefined : `the queue ${JSON.stringify(name)} ${message}` }
})

interface ListFlags extends Client.Flags {
  readonly state: Option.Option<JobQueue.JobState>
  readonly stuck: boolean
  readonly limit: number
}

const listJobs = Effect.fnUntraced(function*(flags: ListFlags, name: string) {
  const { limit, state, stuck } = flags
  const possible: typeof states = stuck ? ["delayed", "waiting"] : states
  const chosen = Option.isSome(state) ? [state.value] : possible
  const isShown = (job: Job): boolean => !stuck || job.stuck !== undefined
  const [{ isPaused, unused }, found] = yield* Options.read(flags, name, (queue) =>
    Effect.all([
      usageOf(name, queue),
      Stream.runCollect(Stream.take(Stream.filter(queue.jobs(chosen), isShown), limit + 1))
    ]))
  if (unused !== undefined && found.length === 0 && !isPaused && Option.isNone(state)) {
    return yield* new CommandFailed({ exitCode: notMet, message: unused, tag: "QueueNotFound" })
  }
  const jobs = found.slice(0, limit)
  const workers = jobs.some((job) => job.state === "running") ? ["WORKER"] : []
  yield* Client.print(
    flags,
    jobs.map(json),
    Table.format([["ID", "STATE", "ATTEMPTS", "TIME", "PAYLOAD", "ERROR", ...workers], ...jobs.map(row)])
  )
  if (flags.json) return
  if (isPaused) yield* Console.error(`the queue is paused: titan queue resume ${shellWord(name)}`)
  if (found.length === 0 && chosen.includes("completed")) {
    yield* Console.error(
      "completed jobs are listed only if they were added with --keep or --id, until their records expire"
    )
  }
  if (found.length > limit) yield* Console.error(`more jobs: --limit ${10 * limit}`)
})

export const list = Command.make("list", {
  name: Options.name.pipe(Argument.optional),
  state: Flag.Literals("state", states).pipe(Flag.optional, Flag.withDescription("Only jobs in this state")),
  stuck: PlainFlag.boolean("stuck", "Only jobs that wait for a worker whose code fits their history"),
  limit: WholeNumber.flag("limit").pipe(
    Flag.withDefault(limitDefault),
    Flag.withDescription(`Maximum number of jobs to print; default ${limitDefault}`)
  ),
  ...Client.flags
}, (flags) => {
  if (flags.limit < 1) return usageError(`--limit ${flags.limit}: expected at least 1`)
  return Option.isSome(flags.name) ? listJobs(flags, flags.name.value) : listQueues(flags)
}).pipe(
  Command.withDescription(
    "List all queues with the numbers of their jobs, or the jobs of one queue in the order in which they run or have ended. Exit code 3: there is no such queue"
  ),
  Command.withExamples([
    { command: "titan queue list", description: "List all queues" },
    { command: "titan queue list emails --state failed", description: "List the failed jobs of a queue" }
  ])
)

const id = Argument.String("ID").pipe(Argument.withDescription("Id of the job, as titan queue add prints it"))

const attemptRows = (error: JobQueue.AttemptError): ReadonlyArray<ReadonlyArray<string>> =>
  errorLines(error).map(Shown.text).map((line, i) =>
    i === 0 ? ["attempt", `${error.attempt} at ${error.at.toISOString()}: ${line}`] : ["", line]
  )

const describe = (job: Job, logs: ReadonlyArray<string>): string =>
  [
    ["id", Shown.text(job.id)],
    ["state", job.state],
    ...(job.stuck ? [["expected", Shown.text(job.stuck.expected)], ["actual", Shown.text(job.stuck.actual)]] : []),
    ["attempts", String(job.attempts)],
    ...shownOptions.filter((name) => job[name]).map((name) => [name, Shown.text(String(job[name]))]),
    ...(job.at === undefined
      ? []
      : [[job.state === "delayed" ? "due" : job.state === "running" ? "began" : "ended", time(job)]]),
    ...(job.state === "running" ? [["worker", worker(job)]] : []),
    ["payload", job.payload ?? ""],
    ...(job.parent === undefined ? [] : [["parent", `${Shown.text(job.parent.queue)} ${Shown.text(job.parent.id)}`]]),
    ...(job.children ?? []).map(({ id, queue, state }) => ["child", `${Shown.text(queue)} ${Shown.text(id)} ${state}`]),
    ...stepRows(job.steps),
    ...(job.progress === undefined ? [] : [["progress", JSON.stringify(job.progress)]]),
    ...(job.result === undefined ? [] : [["result", job.result]]),
    ...(job.error === undefined ? [] : [["error", job.error]]),
    ...(job.errors ?? []).flatMap(attemptRows),
    ...logs.map((line, i) => [i === 0 ? "log" : "", Shown.text(line)])
  ].map(([name = "", value]) => `${name.padEnd(8)}  ${value}`).join("\n")

const show = Effect.fnUntraced(function*(flags: Client.Flags & { readonly name: string; readonly id: string }) {
  const { id, name } = flags
  const [found, logs] = yield* Options.read(flags, name, (queue) => Effect.all([queue.get(id), queue.logs(id)]))
  if (Option.isNone(found)) return yield* Client.toReadFailure(new JobQueue.JobNotFound({ queue: name, id }))
  yield* Client.print(flags, { ...json(found.value), ...(logs.length > 0 && { logs }) }, describe(found.value, logs))
})

export const get = Command.make("get", { name: Options.name, id, ...Client.flags }, show).pipe(
  Command.withDescription(
    "Show a job: its state, payload, steps, progress, log, result or errors. Exit code 3: no such job"
  )
)

/** Builds `titan queue retry` or `remove`, which act on the given jobs or on all failed jobs. */
const changing = (
  called: "retry" | "remove",
  done: string,
  description: string
) =>
  Command.make(called, {
    name: Options.name,
    ids: id.pipe(Argument.variadic()),
    failed: PlainFlag.boolean("failed", "All failed jobs of the queue"),
    ...Client.flags
  }, (flags) =>
    Effect.gen(function*() {
      const { failed, ids, name } = flags
      if (failed === ids.length > 0) {
        return yield* usageError(
          `give the ids of jobs, or --failed for all failed ones, as in titan queue ${called} ${
            shellWord(name)
          } --failed`
        )
      }
      const count = yield* Options.write(flags, name, (queue) =>
        failed
          ? queue[`${called}Failed`]
          : Effect.as(Effect.forEach(ids, (one) => queue[called](one), { discard: true }), ids.length))
      yield* Client.print(flags, { [done]: count }, `${counted(count, "job")} ${done}`)
    })).pipe(Command.withDescription(description))

export const retry = changing(
  "retry",
  "retried",
  "Let jobs run again that have ended, and delayed ones now; a wait in a step goes on. Exit code 3: there is no such job, or it is running"
)

const stepName = Argument.String("STEP").pipe(Argument.withDescription("Name of a step that has failed"))

export const retryStep = Command.make(
  "retry-step",
  { name: Options.name, id, step: stepName, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    yield* Options.write(flags, flags.name, (queue) => queue.retryStep(flags.id, flags.step))
    yield* Client.print(flags, { retried: 1 }, `${Shown.text(flags.step)} of ${Shown.text(flags.id)} runs again`)
  })
).pipe(
  Command.withDescription(
    "Retry a job, and run a failed step again; in a workflow, only if no step has followed it. Exit code 3: there is no such job, or it is running"
  )
)

export const restart = Command.make(
  "restart",
  { name: Options.name, id, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    yield* Options.write(flags, flags.name, (queue) => queue.restart(flags.id))
    yield* Client.print(flags, { restarted: flags.id }, `${Shown.text(flags.id)} starts anew`)
  })
).pipe(
  Command.withDescription(
    "Start a job anew, without its history and messages. All steps run again, with new idempotency keys. Exit code 3: there is no such job, or it is running"
  )
)

export const remove = changing(
  "remove",
  "removed",
  "Remove jobs that don't run, or their records. Exit code 3: there is no such job, or it is running"
)

export const pause = Command.make(
  "pause",
  { name: Options.name, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    const { name } = flags
    const { unused } = yield* Options.write(flags, name, (queue) => Effect.andThen(queue.pause, usageOf(name, queue)))
    yield* Client.print(flags, { paused: name }, `${Shown.text(name)} is paused; running jobs go on`)
    if (unused !== undefined && !flags.json) yield* Console.error(unused)
  })
).pipe(Command.withDescription("Let no more jobs of a queue begin. Those that run go on"))

export const resume = Command.make("resume", { name: Options.name, ...Client.flags }, (flags) =>
  Effect.andThen(
    Options.write(flags, flags.name, (queue) => queue.resume),
    Client.print(flags, { resumed: flags.name }, `${Shown.text(flags.name)} goes on`)
  )).pipe(Command.withDescription("Let the jobs of a paused queue begin again"))

export const refused = (tag: string, reason: string): CommandFailed =>
  new CommandFailed({ exitCode: notMet, message: `not applied: ${reason}`, tag, outcome: "not-applied" })

const messageName = Argument.String("NAME").pipe(Argument.withDescription("Name of the message, as in job.waitFor"))

const messageKey = Flag.String("key").pipe(
  Flag.withDescription("Queue the message up behind others of its name, unless the job has had this key"),
  Flag.optional
)

export const send = Command.make(
  "send",
  { name: Options.name, id, message: messageName, key: messageKey, ...Add.payloadFlags, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    const { file, message, name, payload } = flags
    const isEmpty = Option.isNone(payload) && Option.isNone(file)
    const value = isEmpty ? null : Payload.parse(yield* Add.readPayload({ ...flags, lines: false }))
    const key = Option.getOrUndefined(flags.key)
    if (!(yield* Options.write(flags, name, (queue) => queue.send(flags.id, message, value, { key })))) {
      const reason = key === undefined
        ? `the job has a message ${
          JSON.stringify(message)
        } already, waits for it no more, or has completed; --key queues up another one for a job that goes on`
        : `the job has had a message with the key ${JSON.stringify(key)}, or has completed`
      return yield* refused("MessageExists", reason)
    }
    yield* Client.print(flags, { sent: message }, `${Shown.text(message)} sent to ${Shown.text(flags.id)}`)
  })
).pipe(
  Command.withDescription(
    "Give a job the message that it waits for, now or later; without PAYLOAD, it is null. Exit code 3: there is no such job, it has the message already, or it waits for it no more"
  ),
  Command.withExamples([
    { command: "titan queue send orders order-7 shipped '{\"parcel\":42}'", description: "End a job's waitFor" }
  ])
)

export const cancel = Command.make(
  "cancel",
  { name: Options.name, id, ...Client.flags },
  Effect.fnUntraced(function*(flags) {
    if (!(yield* Options.write(flags, flags.name, (queue) => queue.cancel(flags.id)))) {
      return yield* refused("JobEnded", `the job ${JSON.stringify(flags.id)} has ended already`)
    }
    yield* Client.print(flags, { cancelled: flags.id }, `${Shown.text(flags.id)} cancelled`)
  })
).pipe(
  Command.withDescription(
    "Remove a job and its descendants, and stop those that run. Exit code 3: there is no such job, or it has ended"
  )
)
