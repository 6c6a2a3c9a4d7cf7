/**
 * Keeps a program whose handler was edited from applying the commands of the same version. The
 * leader logs the *marks* of the handlers, which are hashes of their texts, before their first
 * command, and snapshots keep them. A program with another mark stops when it meets that record.
 */
import { StorageError } from "../../Storage.ts"
import { listed } from "../../text/Wording.ts"
import * as HandlerEntries from "../encoding/HandlerEntries.ts"

/** The marks of one version's handlers, by procedure. */
export type OwnMarks = ReadonlyMap<string, {
  readonly own: string
  /** The marks of earlier texts that do the same (`sameHandlers`). */
  readonly same: ReadonlyArray<string>
}>

/** The property that holds the `OwnMarks` in a machine's options. */
export const key: unique symbol = Symbol.for("titan/HandlerMarks")

const refusal = ({ marks, version }: HandlerEntries.Marks, all: OwnMarks, edited: ReadonlyArray<string>) => {
  const items = [...all].flatMap(([tag, { own }]) =>
    Object.hasOwn(marks, tag) && marks[tag] !== own ? [JSON.stringify(`${tag} ${own} = ${marks[tag]}`)] : []
  )
  const handlers = edited.length === 1 ? "handler" : "handlers"
  return new StorageError({
    reason: "Unsupported",
    path: "state machine",
    message: [
      `the text of the ${handlers} ${listed(edited)} has changed since version ${version} of the machine began, `
      + "so this program could compute other results for acknowledged commands. Nothing was changed.",
      "If every call that was possible before does the same, as after a rename or with another bundler, "
      + "put this into the options of implement:",
      `  sameHandlers: [${items.join(", ")}]`,
      "If a call does something new, undo the edit, and serve this in place of Live, the result of implement:",
      `  Machine.amend(Live, { ${edited.map((tag) => `${tag}: /* the edited handler */`).join(", ")} })`,
      "See docs/change-machines.md#edit-a-handler"
    ].join("\n")
  })
}

export class HandlerRecord {
  readonly name = "handlers"
  readonly #marksOf: (version: number) => OwnMarks | undefined
  #recorded: HandlerEntries.Marks | undefined
  /** The version whose record has all handlers of this program. */
  #completeVersion = 0
  /** Only a real server sets this. Tests and replays of the history compare two programs. */
  isEnforced = false

  constructor(marksOf: (version: number) => OwnMarks | undefined) {
    this.#marksOf = marksOf
  }

  get size(): number {
    return this.#recorded === undefined ? 0 : 1
  }

  /** Returns the entry that the log lacks, if this program has a handler that isn't recorded. */
  entryDue(version: number): Uint8Array | undefined {
    const all = version === this.#completeVersion ? undefined : this.#marksOf(version)
    if (all === undefined) return undefined
    // Prefer an earlier text, so that the former release still starts.
    const marks = Object.fromEntries([...all].map(([tag, { own, same }]) => [tag, same[0] ?? own]))
    return HandlerEntries.encode({ _tag: "Marks", version, marks })
  }

  /** Returns the error for a program that has edited a handler since `record`. */
  problemWith(record: HandlerEntries.Marks): StorageError | undefined {
    const all = this.isEnforced ? this.#marksOf(record.version) : undefined
    const edited = Object.entries(record.marks).flatMap(([tag, mark]) => {
      const found = all?.get(tag)
      return found === undefined || found.own === mark || found.same.includes(mark) ? [] : [tag]
    })
    return all === undefined || edited.length === 0 ? undefined : refusal(record, all, edited)
  }

  /** Adds the marks of new procedures. Throws if this program has edited a recorded handler. */
  apply(entry: HandlerEntries.Marks): void {
    const { version } = entry
    const marks = { ...entry.marks, ...(this.#recorded?.version === version && this.#recorded.marks) }
    const problem = this.problemWith({ ...entry, marks })
    if (problem !== undefined) throw problem
    this.#recorded = { ...entry, marks }
    const isComplete = [...this.#marksOf(version)?.keys() ?? []].every((tag) => Object.hasOwn(marks, tag))
    this.#completeVersion = isComplete ? version : 0
  }

  capture(): Iterable<Uint8Array> {
    return this.#recorded === undefined ? [] : [HandlerEntries.encode(this.#recorded)]
  }

  /** `running` is the snapshot's version. The record of an earlier one no longer matters. */
  restore([piece]: ReadonlyArray<Uint8Array>, running: number): void {
    const entry = piece && HandlerEntries.decode(piece)
    this.#recorded = undefined
    this.#completeVersion = 0
    if (entry?._tag === "Marks" && entry.version === running) this.apply(entry)
  }
}
