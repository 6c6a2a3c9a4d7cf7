/** `titan import`: writes the keys that `titan export` has printed. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import type { KeyValueClient } from "../../layers/kv/KeyValueClient.ts"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed, notMet } from "../ExitCodes.ts"
import * as StandardError from "../text/StandardError.ts"
import * as ImportBatch from "./ImportBatch.ts"
import * as ImportFile from "./ImportFile.ts"

type Store = KeyValueClient["Service"]

interface Flags extends Client.Flags {
  readonly file: string
  readonly existing: ImportBatch.Mode
}

/** The number of transactions in flight. With several, the leader can batch its log writes. */
const concurrency = 16

const progressMs = 2000

/**
 * Fails if the store has one of the keys with another value than the file. Runs before the import
 * writes anything.
 */
const refuseExisting = Effect.fnUntraced(function*(
  store: Store,
  batches: ReadonlyArray<ReadonlyArray<ImportFile.Item>>
) {
  for (const batch of batches) {
    const other = yield* ImportBatch.findOther(store, batch)
    if (other === undefined) continue
    return yield* new CommandFailed({
      exitCode: notMet,
      message: `nothing was imported: the key of line ${other.line}, ${
        ImportFile.describeKey(other)
      }, exists with another value. To keep existing keys, use --existing skip`,
      tag: "KeyExists",
      outcome: "not-applied"
    })
  }
})

/** Example: "12 of 300 keys". */
const progressText = ({ skipped, unchanged, written }: ImportBatch.Counts, total: number): string =>
  `${(written + unchanged + skipped).toLocaleString("en-US")} of ${counted(total, "key")}`

/** Adds the failed batch's line numbers to an error, and says how to resume the import. */
const explained = (failure: CommandFailed, batch: ReadonlyArray<ImportFile.Item>, progress: string): CommandFailed => {
  const first = batch[0]?.line
  const last = batch.at(-1)?.line
  const lines = first === last ? `line ${first}` : `lines ${first} to ${last}`
  const withToken = failure.part === undefined ? "" : " with such a token"
  const message =
    `${lines}: ${failure.message}. Imported so far: ${progress}. To go on, run the same command again${withToken}`
  return new CommandFailed({ ...failure, message })
}

const run = (items: ReadonlyArray<ImportFile.Item>, { existing }: Flags) =>
  Effect.fnUntraced(function*(store: Store) {
    const batches = ImportBatch.split(items)
    if (existing === "refuse") yield* refuseExisting(store, batches)
    let counts = ImportBatch.none
    const progress = () => progressText(counts, items.length)
    const report = Effect.forever(Effect.delay(
      Effect.suspend(() => StandardError.print({ _tag: "Progress", message: progress() }, progress())),
      progressMs
    ))
    const write = (batch: ReadonlyArray<ImportFile.Item>) =>
      ImportBatch.write(store, batch, existing).pipe(
        Effect.map((more) => {
          counts = ImportBatch.add(counts, more)
        }),
        Effect.mapError((error) => explained(Client.toFailed(error), batch, progress()))
      )
    yield* Effect.raceFirst(Effect.forEach(batches, write, { concurrency, discard: true }), report)
    return counts
  })

const text = ({ skipped, unchanged, written }: ImportBatch.Counts, leased: number): string =>
  [
    `imported ${counted(written, "key")}`,
    ...(unchanged > 0 ? [`${counted(unchanged, "key")} had the same value already`] : []),
    ...(skipped > 0 ? [`skipped ${counted(skipped, "key")} with another value`] : []),
    ...(leased > 0
      ? [`left out ${counted(leased, "key")} that belonged to leases, like locks and registrations`]
      : [])
  ].join("; ")

export const command = Command.make("import", {
  file: Argument.String("FILE").pipe(
    Argument.withDefault("-"),
    Argument.withDescription("File from titan export; default: standard input")
  ),
  existing: Flag.Literals("existing", ImportBatch.modes).pipe(
    Flag.withDefault("replace"),
    Flag.withDescription(
      "Keys that exist with another value: replace: write the new value; skip: keep the old one; refuse: write nothing at all; default replace"
    )
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const found = yield* ImportFile.read(flags.file)
    const items = found.filter(({ isLeased }) => !isLeased)
    const counts = yield* Client.write(flags, run(items, flags))
    const leased = found.length - items.length
    yield* Client.print(flags, { ...counts, leased }, text(counts, leased))
  })).pipe(
    Command.withDescription(
      "Write the keys of a file from titan export. The whole file is checked before the first key is written. You can run it again at any time: " +
        "keys that have their value already are not written. Exit code 3: --existing refuse found an existing key"
    ),
    Command.withExamples([
      { command: "titan import config.jsonl", description: "Write all keys of a file" },
      { command: "titan import config.jsonl --existing skip", description: "Write only keys that do not exist yet" }
    ])
  )
