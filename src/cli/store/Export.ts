/** `titan export`: prints keys with their values, as they were at one moment. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import type { Entry } from "../../layers/kv/KeyValueClient.ts"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed } from "../ExitCodes.ts"
import * as StandardOutput from "../text/StandardOutput.ts"
import * as ExportLine from "./ExportLine.ts"
import * as StoreRequest from "./StoreRequest.ts"

const encoder = new TextEncoder()

const formatEntries = (entries: ReadonlyArray<Entry>): Uint8Array =>
  encoder.encode(entries.map((entry) => `${ExportLine.format(entry)}\n`).join(""))

/**
 * Adds advice to the error `Compacted`. An export reads all keys at one revision, and fails if the
 * store deletes that revision from its history before the export ends.
 */
const withAdvice = (error: CommandFailed): CommandFailed =>
  error.tag === "Compacted"
    ? new CommandFailed({
      ...error,
      message:
        "the export is not complete, because the history that it needs was deleted meanwhile: the store changes too quickly. Export fewer keys at a time, " +
        "run the servers with a higher --history-bytes-max, or make a backup with titan snapshot save"
    })
    : error

/**
 * Ends a failed export with a line that makes `titan import` refuse the export. The line is left
 * out if the output is a terminal.
 */
const markIncomplete = Effect.fnUntraced(function*({ message }: CommandFailed) {
  const { stdoutIsTerminal } = yield* Stdio.Stdio
  if (!(yield* stdoutIsTerminal)) yield* Console.log(ExportLine.incomplete(message))
})

export const command = Command.make("export", {
  prefix: Argument.String("PREFIX").pipe(
    Argument.withDefault(""),
    Argument.withDescription("Export the keys that start with this text; default: all keys")
  ),
  revision: StoreRequest.revision,
  ...Client.reading,
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const prefix = yield* StoreRequest.validPrefix(flags.prefix)
    const reading = yield* StoreRequest.parseReading(flags)
    const exported = StoreRequest.read(
      flags,
      Effect.fnUntraced(function*(store) {
        const { count, entries, revision } = yield* StoreRequest.snapshot(store, prefix, reading)
        const isComplete = yield* StandardOutput.write(Stream.map(Stream.chunks(entries), formatEntries))
        return { count, revision, isComplete }
      })
    )
    const { count, isComplete, revision } = yield* exported.pipe(
      Effect.mapError((error) => Option.isSome(flags.revision) ? error : withAdvice(error)),
      Effect.tapError(markIncomplete)
    )
    if (!isComplete) return
    yield* Console.error(
      flags.json
        ? JSON.stringify({ keys: count, revision })
        : `exported ${counted(count, "key")} at revision ${revision}`
    )
  })).pipe(
    Command.withDescription(
      "Print keys with their complete values, as they were at one moment: a JSON object on each line, with the value in text or, if it is not text, in base64. " +
        "titan import reads this format. titan snapshot save makes a complete backup"
    ),
    Command.withExamples([
      { command: "titan export config/ > config.jsonl", description: "Save all keys that start with config/" },
      {
        command: "titan export --endpoint http://127.0.0.1:7101 | titan import --endpoint http://127.0.0.1:7201",
        description: "Copy all keys to another cluster"
      }
    ])
  )
