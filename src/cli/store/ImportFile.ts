/** Reads all keys of a file for `titan import`, before the first one is written. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type * as Stdio from "effect/Stdio"
import * as TextFile from "../../layers/wire/TextFile.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as InputFile from "../text/InputFile.ts"
import * as ExportLine from "./ExportLine.ts"

/** A key to write, with the number of its line. */
export interface Item extends ExportLine.Item {
  readonly line: number
}

const parseItem = (text: string | undefined, line: number): Result.Result<Item, string> => {
  if (text === undefined) return Result.fail(TextFile.notUtf8)
  return Result.map(ExportLine.parse(text), (item) => ({ ...item, line }))
}

/** Returns the key for error messages. */
export const describeKey = ({ key }: Item): string =>
  typeof key === "string" ? JSON.stringify(key) : `${Buffer.from(key).toString("base64")} (base64)`

/** Returns the keys, or the problem with the first invalid line. */
export const parse = (bytes: Buffer): Result.Result<ReadonlyArray<Item>, string> => {
  const items = new Map<string, Item>()
  let line = 0
  for (const text of TextFile.lines(bytes)) {
    line++
    if (text?.trim() === "") continue
    const parsed = parseItem(text, line)
    if (Result.isFailure(parsed)) return Result.fail(`line ${line}: ${parsed.failure}`)
    const name = describeKey(parsed.success)
    const earlier = items.get(name)
    if (earlier !== undefined) return Result.fail(`line ${line}: the key ${name} is already in line ${earlier.line}`)
    items.set(name, parsed.success)
  }
  return Result.succeed([...items.values()])
}

export const read = (file: string): Effect.Effect<ReadonlyArray<Item>, CommandFailed, Stdio.Stdio> =>
  Effect.flatMap(InputFile.read(file, "the output of titan export"), (bytes) =>
    Effect.mapError(
      Effect.fromResult(parse(bytes)),
      (problem) => usageError(`nothing was imported: ${InputFile.describeFile(file)}, ${problem}`)
    ))
