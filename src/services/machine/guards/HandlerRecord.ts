/**
 * Keeps a program whose handler was edited from applying the commands of the same version. The
 * leader logs the *marks* of the handlers, which are hashes of their texts, before their first
 * command, and snapshots keep them. A program with another mark stops when it meets that record.
 */
import { StorageError } from "../../Storage.ts"
import * as HandlerEntries from "../encoding/HandlerEntries.ts"
import * as Reply from "../encoding/Reply.ts"
import type { OwnHandlers } from "../interface/NodeHooks.ts"
import type { VersionSchema } from "../interface/VersionSchemas.ts"
import * as UpgradeAdvice from "./UpgradeAdvice.ts"

/** The marks of one version's handlers, by procedure. */
export type OwnMarks = ReadonlyMap<string, {
  readonly own: string
  /** The marks of earlier texts that do the same (`sameHandlers`). */
  readonly same: ReadonlyArray<string>
}>

/** What a program's source tells about one version's handlers (`HandlerMarks.ts`). */
export interface HandlerText {
  readonly marks: () => OwnMarks
  /** True if the code lacks strict mode, and so would skip a write to the frozen state silently. */
  readonly isSloppy: boolean
}

const key = Symbol.for("titan/HandlerText")

/** Returns a hidden option of `StateMachine.make`, for a caller that wraps the handlers. */
export const asOption = (text: HandlerText): object => ({ [key]: text })

export const textIn = (options: object): HandlerText | undefined => Reflect.get(options, key)

interface Version extends Pick<VersionSchema, "schemas"> {
  readonly text: HandlerText
}

/** Returns the procedures whose handlers have another text than the recorded one. */
const editedIn = (own: Version, { marks }: HandlerEntries.Marks): ReadonlyArray<string> =>
  Object.entries(marks).flatMap(([tag, mark]) => {
    const found = own.text.marks().get(tag)
    return found === undefined || found.own === mark || found.same.includes(mark) ? [] : [tag]
  })

const itemsOf = (own: Version, record: HandlerEntries.Marks): ReadonlyArray<string> =>
  editedIn(own, record).map((tag) => JSON.stringify(`${tag} ${own.text.marks().get(tag)?.own} = ${record.marks[tag]}`))

const refusal = (record: HandlerEntries.Marks, own: Version, edited: ReadonlyArray<string>) => {
  const { version } = record
  const items = itemsOf(own, record)
  const handlers = edited.length === 1 ? "handler" : "handlers"
  const { next, options } = UpgradeAdvice.forEdit(own, version + 1, edited)
  return new StorageError({
    reason: "Unsupported",
    path: "state machine",
    message: [
      `the text of the ${handlers} ${edited.join(", ")} has changed since version ${version} of the machine began, `
      + "so this program could compute other results for acknowledged commands. Nothing was changed.",
      "If every call that was possible before does the same (after a rename, with another bundler, or if the handler "
      + `only reads a new optional field), add this to ${options}, and keep the items that the list has:`,
      `  sameHandlers: [${items.join(", ")}]`,
      `If such a call does something new, undo the edit, and add version ${version + 1}. Live is the machine that you `
      + "serve now, with all its earlier versions:",
      `  ${next}`,
      "See docs/change-machines.md#edit-a-handler"
    ].join("\n")
  })
}

export class HandlerRecord {
  readonly name = "handlers"
  readonly #versionOf: (version: number) => Version | undefined
  #recorded: HandlerEntries.Marks | undefined
  /** The version whose record has all handlers of this program. */
  #completeVersion = 0
  /** Only a real server sets this. Tests and replays of the history compare two programs. */
  isEnforced = false

  constructor(versionOf: (version: number) => Version | undefined) {
    this.#versionOf = versionOf
  }

  get size(): number {
    return this.#recorded === undefined ? 0 : 1
  }

  /** Returns the record that this program would write. */
  #ownRecord(version: number): HandlerEntries.Marks {
    const all = [...this.#versionOf(version)?.text.marks() ?? []].toSorted(([a], [b]) => a < b ? -1 : 1)
    // Prefer an earlier text, so that the former release still starts.
    const marks = Object.fromEntries(all.map(([tag, { own, same }]) => [tag, same[0] ?? own]))
    return { _tag: "Marks", version, marks }
  }

  own(machine: string, version: number): OwnHandlers {
    const record = this.#ownRecord(version)
    const prefix = `titan/handlers/${machine}/${version}/`
    const entry = HandlerEntries.encode(record)
    const announced = prefix + process.getBuiltinModule("node:crypto").hash("sha256", entry, "base64url").slice(0, 16)
    const refusalBy = (servers: ReadonlyArray<string>): Uint8Array =>
      Reply.tooNew({
        servers,
        message: `the leader has other handlers for version ${version} of the machine than ${servers.join(" ")}, `
          + "and no command has run with them yet. Deploy one build to all servers"
      })
    return { version, entry, announced, isOther: (name) => name.startsWith(prefix) && name !== announced, refusalBy }
  }

  /** Tells how many of this program's handlers the log has recorded. */
  recorded(version: number): "All" | "Some" | "None" {
    if (version === this.#completeVersion || this.#versionOf(version) === undefined) return "All"
    return this.#recorded?.version === version ? "Some" : "None"
  }

  /** Returns the error for a program that has edited a handler since `record`. */
  problemWith(record: HandlerEntries.Marks): StorageError | undefined {
    const own = this.isEnforced ? this.#versionOf(record.version) : undefined
    const edited = own === undefined ? [] : editedIn(own, record)
    return own === undefined || edited.length === 0 ? undefined : refusal(record, own, edited)
  }

  /** Returns an item of `sameHandlers` for each handler that this program has edited. */
  editsSince(record: HandlerEntries.Marks): ReadonlyArray<string> {
    const own = this.#versionOf(record.version)
    return own === undefined ? [] : itemsOf(own, record)
  }

  /** Adds the marks of new procedures. Throws if this program has edited a recorded handler. */
  apply(entry: HandlerEntries.Marks): void {
    const { version } = entry
    const marks = { ...entry.marks, ...(this.#recorded?.version === version && this.#recorded.marks) }
    const problem = this.problemWith({ ...entry, marks })
    if (problem !== undefined) throw problem
    this.#recorded = { ...entry, marks }
    const isComplete = Object.keys(this.#ownRecord(version).marks).every((tag) => Object.hasOwn(marks, tag))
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
