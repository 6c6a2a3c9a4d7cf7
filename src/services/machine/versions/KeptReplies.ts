/**
 * Keeps a program from misreading the replies that idempotency keys and sessions have kept. Such a
 * reply stays in the bytes of the program that wrote it, so the snapshot part "results" records the
 * layouts of those programs' results, as the JSON of `Stored`.
 *
 * A program that would misread the reply of a key refuses the snapshot. A machine can't see the
 * replies of sessions, so for those it records when each procedure's result last changed its type.
 *
 * Earlier snapshots lack the part, so a reply is also tested when its call is repeated.
 */
import { memoize } from "effect/Function"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { refused } from "../compatibility/StateRestoring.ts"
import { jsonBytes } from "../encoding/JsonBytes.ts"
import type { Part } from "../encoding/ReducerContent.ts"
import type { Repeated } from "../encoding/Reply.ts"
import * as ReplyLosses from "../encoding/ReplyLosses.ts"
import { byTag, type MemberChanges } from "../encoding/SchemaChanges.ts"
import { describe, SchemaLayout } from "../encoding/SchemaLayout.ts"
import { codec } from "../encoding/ValueCodec.ts"
import { procedureIn, rule } from "../keys/KeyedCommands.ts"
import type { KeyTable } from "../keys/KeyTable.ts"
import type { Chain, Definition } from "../typed/Definition.ts"

/** A layout that may have written replies of `version`: all of them, or only those with `tags`. */
const Writer = Schema.Struct({
  version: Schema.Int,
  result: SchemaLayout,
  tags: Schema.optionalKey(Schema.Array(Schema.String))
})
type Writer = typeof Writer.Type

const Stored = Schema.Struct({
  format: Schema.Literal(1),
  writers: Schema.Array(Writer),
  changedAt: Schema.Array(Schema.Tuple([Schema.String, Schema.Int]))
})

const json = jsonBytes(Stored)

const procedureOf = (tag: string): string => tag.replace(/\.Failed$/, "")

const hashOf = (tag: string): number | undefined =>
  procedureIn(codec(Schema.Union([Schema.TaggedStruct(tag, {})])).encode({ _tag: tag }))

const writerOf = ({ schemas, version }: Definition): Writer => ({ version, result: describe(schemas.result) })

const hidingIn = memoize(({ maker, schemas }: Definition) => ReplyLosses.mayHideValue(schemas.result, maker))

const refusal = (tag: string, version: number, change: string): Error =>
  refused(
    `this program would misread the replies that version ${version} has stored under the idempotency keys of `
      + `${procedureOf(tag)}: ${change}`,
    `Start the former release, and keep the result and errors of ${procedureOf(tag)} in version ${version} as they `
      + "were. To change them, add a new procedure with sharedKeys, or declare the next version "
      + "(docs/change-machines.md#idempotency-keys)"
  )

/**
 * Throws if `own` would misread a reply that `writer` has left in `keys`. Returns the tags of the
 * replies that have a part which `own` lacks, as after the rollback of an addition.
 */
function* checking(writer: Writer, own: Definition, keys: KeyTable): SlicedWork.Steps<ReadonlyArray<string>> {
  const present = describe(own.schemas.result)
  const changed = byTag(writer.result, present).filter(({ tag }) => writer.tags?.includes(tag) ?? true)
  if (changed.length === 0) return []
  const byHash = new Map(changed.map((changes) => [hashOf(changes.tag), changes]))
  const lossOf = ReplyLosses.finder(writer.result, present)
  const isRead = (bytes: Uint8Array): boolean => Result.isSuccess(Result.try(() => own.codecs.result.decode(bytes)))
  const partial = new Set<string>()
  const pace = new SlicedWork.Pace()
  for (const { reply, version } of keys.replies()) {
    if (pace.isDue(10 + reply.length / 100)) yield
    const bytes = reply.subarray(1)
    const changes = version === writer.version ? byHash.get(procedureIn(bytes)) : undefined
    if (changes === undefined) continue
    const { lostMember, misread, tag } = changes
    if (misread !== undefined) throw refusal(tag, version, misread)
    const loss = lossOf(bytes) ?? "None"
    if (loss === "None") continue
    // SchemaBinary reads an unknown member of a union as absent if its field is optional. Elsewhere
    // decoding fails, so that only the repeated call is refused.
    if (loss === "Value" && lostMember !== undefined && isRead(bytes)) throw refusal(tag, version, lostMember)
    partial.add(tag)
  }
  return [...partial]
}

/** Returns the tags of the results that are gone, or have another type. */
const retyped = (from: SchemaLayout, to: SchemaLayout): ReadonlyArray<string> => {
  const gained = new Set(byTag(to, from).flatMap(({ lostMember, tag }) => lostMember === undefined ? [] : tag))
  const isRetyped = ({ isGone, lostMember, misread, tag }: MemberChanges): boolean =>
    misread !== undefined || (isGone ? tag === procedureOf(tag) : lostMember !== undefined && gained.has(tag))
  return byTag(from, to).filter(isRetyped).map(({ tag }) => tag)
}

export class KeptReplies {
  readonly name = "results"
  /** The versions that have procedures, and so can have keys and calls with JSON. */
  readonly #versions: ReadonlyArray<Definition>
  readonly #keys: KeyTable
  /**
   * The writers whose replies this program's layouts don't describe in full. They stay in
   * snapshots, because a later release may give a removed part another type.
   */
  #others: ReadonlyArray<Writer> = []
  #changedAt = new Map<string, LogIndex>()

  constructor(chain: Chain, keys: KeyTable) {
    this.#versions = chain.filter(({ schemas }) => schemas[rule] !== undefined)
    this.#keys = keys
  }

  #find(version: number): Definition | undefined {
    return this.#versions.find((one) => one.version === version)
  }

  #between(first: number, last: number): ReadonlyArray<Writer> {
    return this.#versions.filter(({ version }) => version >= first && version <= last).map(writerOf)
  }

  /** See `ServedSchemas.resultChangedAt`. */
  readonly changedAt = (procedure: string): LogIndex => this.#changedAt.get(procedure) ?? 0

  /** Returns true if this program may read a value in the reply as absent. */
  readonly mayHideValue = ({ reply, version }: Repeated): boolean => {
    const own = this.#find(version)
    return own !== undefined && hidingIn(own)(reply.subarray(1))
  }

  /** Like `mayHideValue`, for the reply of a key. `restore` has checked those of known writers. */
  readonly isInDoubt = (kept: Repeated): boolean => {
    const hash = procedureIn(kept.reply.subarray(1))
    const isWriter = ({ tags, version }: Writer): boolean =>
      version === kept.version && (tags?.some((tag) => hashOf(tag) === hash) ?? true)
    return this.mayHideValue(kept) && !this.#others.some(isWriter)
  }

  /** Records that the results of `running` replace those of `earlier` after the entry `index`. */
  noteChanges(earlier: ReadonlyArray<Writer>, running: number, index: LogIndex): void {
    const [own] = earlier.length === 0 ? [] : this.#between(running, running)
    if (own === undefined) return
    for (const tag of earlier.flatMap(({ result }) => retyped(result, own.result))) {
      this.#changedAt.set(procedureOf(tag), index)
    }
  }

  onSwitch(from: number, to: number, index: LogIndex): void {
    this.noteChanges(this.#between(from, from), to, index)
  }

  /** Returns the part for a snapshot of the version `running`, if that snapshot needs it. */
  partsOf(running: number): ReadonlyArray<Pick<Part, "name" | "capture">> {
    const oldest = this.#keys.oldestVersion
    const writers = [
      ...this.#others.filter(({ version }) => version >= oldest),
      ...this.#between(Math.min(oldest, running), running)
    ]
    const stored = { format: 1, writers, changedAt: [...this.#changedAt] } as const
    return writers.length === 0 ? [] : [{ name: this.name, capture: () => [json.encode(stored)] }]
  }

  /**
   * Restores the part, after the keys. Throws if this program would misread one of their replies.
   * Returns the layouts to pass to `noteChanges`.
   */
  *restore([piece]: ReadonlyArray<Uint8Array>, running: number): SlicedWork.Steps<ReadonlyArray<Writer>> {
    const stored = piece && json.decode(piece)
    const others: Array<Writer> = []
    for (const writer of stored?.writers ?? []) {
      const own = this.#find(writer.version)
      const tags = own && (yield* checking(writer, own, this.#keys))
      if (tags === undefined) others.push(writer)
      else if (tags.length > 0) others.push({ ...writer, tags })
    }
    this.#others = others
    this.#changedAt = new Map(stored?.changedAt)
    // A snapshot without the part doesn't say when the earlier versions ended.
    return stored?.writers.filter(({ tags, version }) => version === running && tags === undefined)
      ?? this.#between(1, running - 1)
  }
}
