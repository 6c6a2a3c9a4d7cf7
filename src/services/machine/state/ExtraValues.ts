/**
 * Stores the extras of a struct (`Extras.ts`). They have no schema, so their values are stored by
 * their run-time types (`RawValues.ts`).
 *
 * ```
 * extras = list of [key, number of declared fields before it, raw value]
 *                | [key, 0]       for a field that is absent
 * ```
 */
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as Reply from "../encoding/Reply.ts"
import {
  absent,
  aside,
  attempt,
  complete,
  type Convert,
  type Extra,
  type ExtraCodec,
  noteLoss,
  Refusal,
  type Run,
  type Work
} from "./Conversion.ts"
import { copyOf, isExact } from "./Copies.ts"
import * as RawValues from "./RawValues.ts"
import { strict } from "./SchemaCompiler.ts"

type Stored = readonly [key: string, after: number, raw?: unknown]

const writerOf = (root: SchemaAST.AST): Convert =>
  RawValues.writer(Schema.TimeZoneNamed.ast, root, strict.Ordered.of, true)

/** Returns a function that makes the codec for one pass over a state of the schema `root`. */
export const codecsOf = (root: SchemaAST.AST): () => ExtraCodec => {
  let withClasses: Convert | undefined
  let withoutClasses: Convert | undefined
  let reader: Convert | undefined
  const readRaw: Convert = (raw, run) => (reader ??= RawValues.reader(Schema.TimeZoneNamed.ast, root))(raw, run)

  /** Returns the stored form of a value, or `absent` if no snapshot can hold it. */
  function* rawOf({ isOfInstance, key, value }: Extra, run: Run): Work {
    // A constructor may give each child a field with its parent. Storing that instance for each
    // child would square the size of the snapshot.
    const writer = isOfInstance ? withoutClasses ??= writerOf(SchemaAST.unknown) : withClasses ??= writerOf(root)
    try {
      const raw = yield* complete(writer, value, aside(run))
      if (typeof raw !== "object") return raw
      const copy = yield* complete(readRaw, yield* copyOf(raw), aside(run))
      if (!(yield* isExact(value, copy, run))) noteLoss(run, `the undeclared field ${key} loses a class or a field`)
      return raw
    } catch (cause) {
      if (Reply.isLocal(cause)) throw cause
      noteLoss(run, `the undeclared field ${key} is dropped, unless a constructor sets it: ${Reply.describe(cause)}`)
      return absent
    }
  }

  function* write(extras: ReadonlyArray<Extra>, run: Run): Work<ReadonlyArray<Stored>> {
    const stored: Array<Stored> = []
    for (const extra of extras) {
      const raw = extra.value === absent ? absent : yield* rawOf(extra, run)
      if (raw !== absent) stored.push([extra.key, extra.after, raw])
      else if (extra.value === absent) stored.push([extra.key, 0])
    }
    return stored
  }

  function* read(stored: unknown, run: Run): Work<ReadonlyArray<Extra> | Refusal> {
    const extras: Array<Extra> = []
    for (const [key, after, ...raw] of stored as ReadonlyArray<Stored>) {
      const value = raw.length === 0 ? absent : yield* attempt(readRaw, raw[0], aside(run))
      if (value instanceof Refusal) return value.at(key)
      extras.push({ key, after, value })
    }
    return extras
  }

  return () => ({ isUsed: false, write, read })
}
