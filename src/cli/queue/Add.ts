/** `titan queue add`: adds jobs to a queue. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import { jobAt } from "../../features/queue/client/adding/AddMany.ts"
import type * as JobQueue from "../../features/queue/JobQueue.ts"
import { addRows } from "../../features/queue/model/JobOptions.ts"
import * as TextFile from "../../layers/wire/TextFile.ts"
import { shellWord } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed, usageError } from "../ExitCodes.ts"
import * as InputFile from "../text/InputFile.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as Options from "./Options.ts"
import * as Payload from "./Payload.ts"

interface PayloadFlags {
  readonly name: string
  readonly payload: Option.Option<string>
  readonly file: Option.Option<string>
  readonly lines: boolean
  readonly text: boolean
}

interface Flags extends PayloadFlags, Client.Flags {
  readonly options: Options.JobFlags
  readonly wait: boolean
}

const notUtf8 = `${TextFile.notUtf8}, or encode other data as text, for example with base64`

const advice = "Put single quotes around JSON, or add --text to send it as text"

const toJson = (text: string, { text: isText }: PayloadFlags): Result.Result<string, string> =>
  isText
    ? Result.succeed(JSON.stringify(text))
    : Result.mapError(Payload.toJson(text), (problem) => `${problem}. ${advice}`)

/** Returns the file that has the payload, or `undefined` if an argument has it. */
const fileOf = ({ file, lines, payload }: PayloadFlags): string | undefined => {
  if (Option.isSome(file)) return file.value
  if (Option.isNone(payload)) return lines ? "-" : undefined
  return payload.value === "-" ? "-" : undefined
}

export const readPayload = Effect.fnUntraced(function*(flags: PayloadFlags) {
  if (Option.isSome(flags.file) && Option.isSome(flags.payload)) {
    return yield* usageError("--file and PAYLOAD: give only one of them")
  }
  const file = fileOf(flags)
  if (file === undefined) {
    if (Option.isNone(flags.payload)) {
      return yield* usageError(
        `PAYLOAD is missing; write titan queue add ${
          shellWord(flags.name)
        } PAYLOAD, or - for standard input, or --file FILE`
      )
    }
    const problem = Client.argumentProblem(flags.payload.value)
    if (problem !== undefined) return yield* usageError(`the payload ${problem}; use --file`)
    return yield* Effect.mapError(
      Effect.fromResult(toJson(flags.payload.value, flags)),
      (reason) => usageError(`the payload is ${reason}`)
    )
  }
  const name = InputFile.describeFile(file)
  const text = TextFile.decode(yield* InputFile.read(file, "the payload"))
  if (text === undefined) return yield* usageError(`${name}: ${notUtf8}`)
  if (text.trim() === "") return yield* usageError(`${name} is empty; expected the payload of a job`)
  return yield* Effect.mapError(Effect.fromResult(toJson(text, flags)), (reason) => usageError(`${name}: ${reason}`))
})

interface Line {
  readonly number: number
  readonly payload: string
}

const parseLine = (text: string | undefined, flags: Flags): Result.Result<string, string> => {
  if (text === undefined) return Result.fail(notUtf8)
  // If only carriage returns end the lines, the whole file would become one job.
  return text.includes("\r")
    ? Result.fail("it has a carriage return without a line feed; save it with the line endings of Unix or Windows")
    : toJson(text, flags)
}

/** Reads all payloads before the first job is added. */
const readLines = Effect.fnUntraced(function*(flags: Flags) {
  const file = fileOf(flags)
  if (file === undefined || Option.exists(flags.payload, (payload) => payload !== file)) {
    return yield* usageError("--lines: give the payloads on standard input, or with --file")
  }
  const bytes = yield* InputFile.read(file, "a payload on each line")
  const lines: Array<Line> = []
  let number = 0
  for (const text of TextFile.lines(bytes)) {
    number++
    if (text?.trim() === "") continue
    const json = parseLine(text?.replace(/\r$/, ""), flags)
    if (Result.isFailure(json)) {
      return yield* usageError(`nothing was added: ${InputFile.describeFile(file)}, line ${number}: ${json.failure}`)
    }
    lines.push({ number, payload: json.success })
  }
  return lines
})

/**
 * Prints the job's id. If the queue already had a job with the given id, it also warns, but only on
 * a terminal.
 */
const report = Effect.fnUntraced(function*(flags: Flags, { id, isNew }: JobQueue.Added, hasOwnId: boolean) {
  yield* Client.print(flags, { id, isNew }, id)
  if (!isNew && hasOwnId && !flags.json && process.stderr.isTTY) {
    yield* StandardError.warn(`nothing was added, because the queue has a job ${JSON.stringify(id)}, or its record`)
  }
})

const addLines = Effect.fnUntraced(function*(flags: Flags, options: JobQueue.AddOptions, groupLimit?: number) {
  if (flags.wait) return yield* usageError("--wait: not with --lines")
  const lines = yield* readLines(flags)
  const print = (added: ReadonlyArray<JobQueue.Added>) =>
    added.length === 0
      ? Effect.void
      : Console.log(added.map(({ id, isNew }) => flags.json ? JSON.stringify({ id, isNew }) : id).join("\n"))
  const jobs = lines.map(({ number, payload }) => ({
    ...options,
    payload,
    id: options.id && `${options.id}-${number}`
  }))
  const stopped = ({ added, cause, uncertain }: JobQueue.PartlyAdded) => {
    const failure = Client.toFailed(cause as Client.Refusal)
    const numberAt = (index: number) => lines[added.length + index]?.number
    const where = uncertain.length > 1
      ? `lines ${numberAt(0)} to ${numberAt(uncertain.length - 1)}`
      : `line ${numberAt(0)}`
    const again = options.id === undefined
      ? "The ids of the lines before it were printed"
      : "To go on, run the same command again"
    return Effect.andThen(
      print(added),
      new CommandFailed({ ...failure, message: `${where}: ${failure.message}. ${again}` })
    )
  }
  const refused = (error: Client.Refusal & { readonly position?: number }): CommandFailed => {
    const { position } = error
    if (position === undefined) return Client.toFailed(error)
    const message = error.message.replace(jobAt(position), `line ${lines[position]?.number}`)
    return new CommandFailed({ ...Client.toFailed(error), message })
  }
  const addAll = (queue: JobQueue.JobQueue<string, string>) =>
    Effect.matchEffect(queue.addMany(jobs), {
      onSuccess: print,
      onFailure: (error) => error._tag === "PartlyAdded" ? stopped(error) : Effect.fail(refused(error))
    })
  yield* Options.write(flags, flags.name, addAll, { groupLimit })
})

const add = Effect.fnUntraced(function*(flags: Flags) {
  const { groupLimit, ...options } = yield* Options.parseJobFlags(flags.options)
  if (groupLimit !== undefined && groupLimit > 0 && options.group === undefined) {
    return yield* usageError("--group-limit needs --group; to limit a worker, use --concurrency")
  }
  if (flags.lines) return yield* addLines(flags, options, groupLimit)
  const payload = yield* readPayload(flags)
  if (!flags.wait) {
    const added = yield* Options.write(flags, flags.name, (queue) => queue.add(payload, options), { groupLimit })
    return yield* report(flags, added, options.id !== undefined)
  }
  const run = (queue: JobQueue.JobQueue<string, string>) =>
    // Print an error of several lines in full, because the final message has only its first line.
    Effect.tapErrorTag(
      queue.run(payload, options),
      "JobFailed",
      ({ error }) => error.includes("\n") && !flags.json ? Console.error(error) : Effect.void
    )
  const result = yield* Options.write(flags, flags.name, run, { groupLimit })
  yield* Client.print(flags, { result: Payload.parse(result) }, Payload.toText(result))
})

export const payloadFlags = {
  payload: Argument.String("PAYLOAD").pipe(
    Argument.optional,
    Argument.withDescription(
      "What the worker gets: JSON, or any text that does not begin with {, [ or \". - reads it from stdin"
    )
  ),
  file: Flag.String("file").pipe(
    Flag.optional,
    Flag.withMetavar("file"),
    Flag.withDescription("Read the payload from a file")
  ),
  text: PlainFlag.boolean("text", "Send the payload as text, even if it looks like JSON, such as a number")
}

export const command = Command.make("add", {
  name: Options.name,
  ...payloadFlags,
  lines: PlainFlag.boolean("lines", "Add a job for each line of stdin or --file. All lines are checked first"),
  options: Options.jobFlags(addRows),
  wait: PlainFlag.boolean("wait", "Wait until the job has ended, and print its result. Exit code 1: it has failed"),
  ...Client.flags
}, add).pipe(
  Command.withDescription("Add a job to a queue, and print its id"),
  Command.withExamples([
    {
      command: "titan queue add emails '{\"to\":\"ada@example.org\"}' --delay 10min",
      description: "Send an email later"
    },
    { command: "titan queue add thumbnails --lines < photos.txt", description: "Add a job for each line of a file" },
    { command: "titan queue add sums '[1,2,3]' --wait", description: "Print the result of the job" }
  ])
)
