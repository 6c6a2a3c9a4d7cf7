/** `titan queue work`: runs a command for each job of a queue. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as SecureRandom from "effect/crypto/SecureRandom"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import type { ChildProcess } from "node:child_process"
import { mkdtemp, rm, writeFile } from "node:fs/promises"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { RetryLater, Unrecoverable, withoutStack } from "../../features/queue/client/JobErrors.ts"
import { inOneLine } from "../../features/queue/client/QueueApi.ts"
import type { RunningJob } from "../../features/queue/JobQueue.ts"
import { rowsOf } from "../../features/queue/model/JobOptions.ts"
import { ttlMsDefault } from "../../features/queue/model/Limits.ts"
import { keysOf } from "../../features/queue/model/QueueKeys.ts"
import { valueBytesMax } from "../../layers/kv/model/Limits.ts"
import { StopRequest } from "../../services/scheduling/StopRequest.ts"
import { bootTimeMs } from "../../services/time/BootTime.ts"
import * as Client from "../Client.ts"
import * as Relay from "../coordination/child/SignalRelay.ts"
import * as WatchdogStarter from "../coordination/child/WatchdogStarter.ts"
import * as CommandOptions from "../coordination/LockFlags.ts"
import * as Refusal from "../coordination/RefusalMonitor.ts"
import * as Run from "../coordination/RunWhileHeld.ts"
import { CommandFailed } from "../ExitCodes.ts"
import { Stopping } from "../Signals.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as ErrorLines from "./ErrorLines.ts"
import * as Options from "./Options.ts"
import * as Payload from "./Payload.ts"

/**
 * A command exits with this code to fail its job without further attempts. It is `EX_DATAERR` from
 * `sysexits.h`, which mail systems use too.
 */
const dataError = 65

/** The number of bytes from the end of a failed command's stderr that go into the job's error. */
const errorBytesMax = 4096

/** Buffers the output of a command up to a limit in bytes, keeping either its start or its end. */
class Kept {
  readonly #chunks: Array<Buffer> = []
  #size = 0
  readonly #bytesMax: number
  readonly #isEnd: boolean

  constructor(bytesMax: number, isEnd: boolean) {
    this.#bytesMax = bytesMax
    this.#isEnd = isEnd
  }

  add(chunk: Buffer): void {
    if (!this.#isEnd && this.#size > this.#bytesMax) return
    this.#chunks.push(chunk)
    this.#size += chunk.length
    for (let [first] = this.#chunks; this.#isEnd && first !== undefined; [first] = this.#chunks) {
      if (this.#size - first.length < this.#bytesMax) return
      this.#chunks.shift()
      this.#size -= first.length
    }
  }

  get text(): string {
    const bytes = Buffer.concat(this.#chunks)
    return (this.#isEnd ? bytes.subarray(-this.#bytesMax) : bytes).toString()
  }
}

const describe = (exitCode: number, errors: string): string => {
  const end = errors.trim()
  return `exit code ${exitCode}${end === "" ? "" : `: ${end}`}`
}

interface Flags extends Client.Flags {
  readonly name: string
  readonly command: ReadonlyArray<string>
  readonly concurrency: number
  readonly limit: Option.Option<string>
  readonly log: boolean
  readonly options: Options.JobFlags
  readonly ttl: string
  readonly label: string
  readonly finishWithin: Option.Option<string>
}

/**
 * Returns the environment variable that gives the command its job's id. A variable can't contain a
 * zero byte, so an id that has one is passed in base64, under another name.
 */
const idVariable = (id: string): Readonly<Record<string, string>> =>
  id.includes("\0") ? { TITAN_JOB_ID_BASE64: Buffer.from(id).toString("base64") } : { TITAN_JOB_ID: id }

const inputOf = (payload: string, { attempt, attempts, children, id }: RunningJob, { json, name }: Flags): string =>
  json
    ? `${
      JSON.stringify({ queue: name, id, attempt, attempts, ...(children.length > 0 && { children }) }).slice(0, -1)
    },"payload":${inOneLine(payload) || "null"}}\n`
    : Payload.toText(payload)

/**
 * Writes the results of the job's child jobs to a temporary file, and returns the environment
 * variable that names the file. The results themselves may not fit into a variable, which holds
 * only 128 KiB.
 */
const childrenVariable = Effect.fnUntraced(function*({ children }: RunningJob) {
  if (children.length === 0) return {}
  const directory = yield* Effect.acquireRelease(
    Effect.tryPromise({
      try: () => mkdtemp(join(tmpdir(), "titan-job-")),
      catch: (error) =>
        withoutStack(
          new CommandFailed({
            exitCode: 1,
            message: `the results of the children need a writable folder; set TMPDIR: ${String(error)}`
          })
        )
    }),
    (path) => Effect.ignore(Effect.tryPromise(() => rm(path, { recursive: true, force: true })))
  )
  const file = join(directory, "children.json")
  yield* Effect.promise(() => writeFile(file, `${JSON.stringify(children)}\n`))
  return { TITAN_JOB_CHILDREN_FILE: file }
})

/**
 * A worker holds its jobs with a lease. This is the fraction of the lease's time to live that is
 * assumed to be left at any moment. The worker renews the lease when a third has passed, so two
 * thirds are left, and 0.6 leaves a margin.
 */
const certainPart = 0.6

/**
 * Returns an Effect that tells how soon another worker could get the job if this program were
 * paused now. If the Effect isn't run again within that time, the program must have been paused,
 * and the result stays 0. Failed renewals of the lease don't shorten the time, because jobs go on
 * while the cluster is down.
 */
const timeLeft = (ttlMs: number): Effect.Effect<number> => {
  let endMs = Infinity
  return Effect.sync(() => {
    const nowMs = bootTimeMs()
    if (nowMs < endMs) endMs = nowMs + certainPart * ttlMs
    return Math.max(0, endMs - nowMs)
  })
}

/**
 * Runs the command for one attempt at a job, and returns the job's result. `Payload.resultToJson`
 * makes that result, a JSON text, from the command's standard output.
 */
const perform = Effect.fnUntraced(function*(flags: Flags, command: Run.Command, payload: string, job: RunningJob) {
  const output = new Kept(valueBytesMax, false)
  const errors = new Kept(errorBytesMax, true)
  const fork = Effect.runForkWith(yield* Effect.context())
  // Sends a line to the job's log without waiting for the write. Interrupting the fiber doesn't
  // cancel the write, but only the wait for it. Otherwise a command that prints very many lines
  // would leave a waiting fiber for each.
  const log = (line: string) => fork(job.log(line)).interruptUnsafe()
  let logRest: (() => void) | undefined
  const onStart = ({ stderr, stdin, stdout }: ChildProcess) => {
    if (flags.log && stderr !== null) logRest = ErrorLines.onLines(stderr, log)
    // Ignore write errors, because a command may exit without reading its input.
    stdin?.on("error", () => {}).end(inputOf(payload, job, flags))
    stdout?.on("data", (chunk: Buffer) => {
      output.add(chunk)
      process.stdout.write(chunk)
    })
    stderr?.on("data", (chunk: Buffer) => {
      errors.add(chunk)
      process.stderr.write(chunk)
    })
  }
  const { exitCode, isStopped } = yield* Run.runFor(command, {
    environment: {
      ...idVariable(job.id),
      ...(yield* childrenVariable(job)),
      TITAN_JOB_QUEUE: flags.name,
      TITAN_JOB_ATTEMPT: String(job.attempt),
      TITAN_JOB_ATTEMPTS: String(job.attempts),
      TITAN_JOB_RUN: SecureRandom.uuidV4Unsafe()
    },
    mark: "TITAN_JOB_RUN",
    remainingMs: timeLeft(command.ttlMs),
    onStart,
    afterwards: () => Effect.void
  })
  logRest?.()
  if (exitCode === 0) return Payload.resultToJson(output.text)
  if (isStopped && exitCode !== dataError) return yield* Effect.interrupt
  const later = exitCode === ErrorLines.temporaryFailure ? ErrorLines.retryIn(errors.text) : undefined
  if (later instanceof RetryLater) return yield* Effect.fail(later)
  const message = `${describe(exitCode, errors.text)}${later === undefined ? "" : ` (${later})`}`
  const isLast = exitCode === dataError || job.attempt >= job.attempts
  yield* StandardError.warn(
    `job ${JSON.stringify(job.id)} has failed in attempt ${job.attempt} of ${job.attempts}${
      isLast ? ", and is not tried again" : ""
    }: exit code ${exitCode}${later === undefined ? "" : `; ${later}`}`
  )
  const error = exitCode === dataError ? new Unrecoverable(message) : new CommandFailed({ exitCode, message })
  return yield* Effect.fail(withoutStack(error))
})

const work = Effect.fnUntraced(function*(flags: Flags) {
  const command = yield* CommandOptions.readCommand(
    "queue work",
    { ...flags, grace: Option.none() },
    "QUEUE"
  )
  const options = yield* Options.parseJobFlags(flags.options)
  const limit = Option.isNone(flags.limit) ? undefined : yield* Options.parseRate("--limit", flags.limit.value)
  // Exit with 0 after a signal, so that a service manager doesn't take the stop for a failure.
  const stopping = yield* Stopping
  stopping.exitCode = 0
  const working = Effect.gen(function*() {
    const queue = yield* Options.open(flags.name)
    if (!flags.json) {
      yield* Console.error(`running ${command.words.join(" ")} for each job of ${flags.name}; Ctrl-C ends it`)
    }
    yield* Effect.acquireRelease(Effect.sync(WatchdogStarter.keep), (release) => Effect.sync(release))
    const asked = yield* Effect.forkScoped(Relay.stopAsked, { startImmediately: true })
    const jobs = queue.work((payload, job) => Effect.scoped(perform(flags, command, payload, job)), {
      ...options,
      concurrency: flags.concurrency,
      limit,
      ttl: command.ttlMs,
      label: flags.label
    })
    yield* Effect.raceFirst(
      Effect.provideService(Effect.mapError(jobs, Options.invalid), StopRequest, Effect.asVoid(Fiber.await(asked))),
      Refusal.refusal(keysOf(flags.name).root)
    )
    return 0
  })
  yield* Run.withStore(flags, Effect.scoped(working))
})

export const command = Command.make("work", {
  name: Options.name,
  command: Argument.String("COMMAND").pipe(
    Argument.variadic(),
    Argument.withDescription(
      "The command to run, after --, with its arguments. No shell is involved. It gets the payload on stdin (with --json, the whole job), and the variables " +
        "TITAN_JOB_ID, TITAN_JOB_QUEUE, TITAN_JOB_ATTEMPT and TITAN_JOB_ATTEMPTS. For a parent, TITAN_JOB_CHILDREN_FILE names a JSON file with the results of its children"
    )
  ),
  concurrency: WholeNumber.flag("concurrency").pipe(
    Flag.withDefault(1),
    Flag.withDescription("Number of jobs that run at the same time; default 1")
  ),
  limit: PlainFlag.optionalText(
    "limit",
    "At most so many jobs begin in a time, in all workers together, such as 10/1s; default: no limit"
  ),
  log: PlainFlag.boolean("log", "Keep the lines of stderr as the log of the job, which titan queue get shows"),
  options: Options.jobFlags(rowsOf("worker")),
  ttl: Flag.String("ttl").pipe(
    Flag.withDefault(`${ttlMsDefault / 1000}s`),
    Flag.withDescription(
      `Time after which the jobs of this machine run elsewhere if it dies; default ${ttlMsDefault / 1000}s`
    )
  ),
  finishWithin: CommandOptions.flags.finishWithin,
  label: CommandOptions.flags.label,
  ...Client.flags
}, work).pipe(
  Command.withDescription(
    "Run a command for each job of a queue, until a signal ends this program. If the command ends with 0, the job is completed, and what it has printed is the result. " +
      `With ${dataError} (EX_DATAERR), the job has failed and is not tried again. ` +
      `With ${ErrorLines.temporaryFailure} (EX_TEMPFAIL) and a last line on stderr such as "retry in 30s" or "retry at 2030-01-31T08:00:00Z", the job runs again then, and the attempt does not count. With any other exit code, the attempt has failed, and the end of stderr is its error`
  ),
  Command.withExamples([
    { command: "titan queue work emails --concurrency 3 -- ./send.sh", description: "Send three emails at a time" }
  ])
)
