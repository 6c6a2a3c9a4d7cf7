/**
 * Decides whether all members know the parts that a command uses.
 *
 * A member knows the layout that it announces. A member that is away, or announces none, is only
 * trusted with the layout that the log declares. So a leader declares more only when a command
 * needs it and all members announce it. Until then, every server can go back to its old program.
 */
import * as Result from "effect/Result"
import type { NodeId } from "../../../domain/NodeId.ts"
import { between, type Changes, covers } from "../encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import { areSame } from "../encoding/SchemaNotes.ts"
import { UnknownParts } from "../encoding/UnknownParts.ts"
import { type Codec, isFramed } from "../encoding/ValueCodec.ts"
import type { Hosted } from "../interface/NodeHooks.ts"
import type { VersionSchema } from "../interface/VersionSchemas.ts"
import * as AnnouncedLayouts from "./AnnouncedLayouts.ts"
import * as CommandLevels from "./CommandLevels.ts"
import * as UndefinedFields from "./UndefinedFields.ts"

/**
 * Returns the layout of a leader that keeps its commands within `agreed`. It has the leader's own
 * checks, so that a server with a stricter one still looks at each command (`CommandGuard.ts`).
 */
export const declarable = (own: SchemaLayout, agreed: SchemaLayout = own): SchemaLayout =>
  covers(agreed, own) ? own : { nodes: agreed.nodes, checks: own.checks }

export interface Member {
  readonly id: NodeId
  /** A member that is away keeps its last one, but may come back with another program. */
  readonly announcement: AnnouncedLayouts.Announcement | undefined
  readonly isConnected: boolean
}

/** Is `undefined` for a command that the log can take as it is. */
export type Verdict =
  | { readonly _tag: "Refuse"; readonly part: string; readonly servers: ReadonlyArray<NodeId> }
  /** The command must follow a declaration. `part` is absent if the leader can't read it. */
  | { readonly _tag: "Declare"; readonly part?: string; readonly layout: SchemaLayout }
  | undefined

/** Another layout, compared with the leader's. */
interface Other {
  readonly layout: SchemaLayout
  readonly knowsAll: boolean
  readonly toOwn: Changes
  readonly misread: string | undefined
  readonly parts: UnknownParts
  readonly find: (value: unknown) => string | undefined
}

const compared = (own: SchemaLayout, layout: SchemaLayout): Other => {
  const toOwn = between(layout, own, "command")
  const misread = toOwn.misread ?? between(own, layout, "command").misread
  const parts = new UnknownParts(own, layout)
  // A server stops at every command of a layout that it may misread.
  const find: Other["find"] = (value) => misread === undefined ? parts.find(value) : `the new types (${misread})`
  return { layout, knowsAll: covers(layout, own), toOwn, misread, parts, find }
}

export interface Facts {
  readonly hosted: Hosted
  readonly version: number
  readonly versionSchema: VersionSchema
  readonly own: SchemaLayout
  readonly declared: SchemaLayout
  readonly leader: NodeId
  /** The members besides the leader. */
  readonly members: ReadonlyArray<Member>
}

export class Agreement {
  readonly facts: Facts
  /** True in the usual case, in which no command needs a look. */
  readonly isComplete: boolean
  readonly #declared: Other
  readonly #others: Array<Other & { readonly id: NodeId }> = []
  readonly #unsure: Array<NodeId> = []
  /** True if some server reads a part that the leader would overlook. */
  #knowsLess: boolean
  #codec: Codec<unknown> | undefined

  constructor(facts: Facts) {
    const { declared, hosted, members, own, version } = facts
    this.facts = facts
    this.#declared = compared(own, declared)
    this.#knowsLess = this.#declared.toOwn.lost !== undefined
    for (const { announcement = {}, id, isConnected } of members) {
      const announced = AnnouncedLayouts.find(announcement, hosted.name, version, own)
      if (announced === undefined || !isConnected) this.#unsure.push(id)
      if (announced === undefined) continue
      const other = compared(own, announced.layout)
      this.#knowsLess ||= other.toOwn.lost !== undefined
      // One server with other types must not block all commands, and a wrapper may convert them.
      const isLeftToGuard = other.misread !== undefined || (announced.isWrapped && !covers(own, other.layout))
      if (!other.knowsAll && !(this.#declared.knowsAll && isLeftToGuard)) this.#others.push({ ...other, id })
    }
    this.isComplete = this.#declared.knowsAll && this.#others.length === 0 && !this.#knowsLess
  }

  get #encodedCodec(): Codec<unknown> {
    const { maker, schemas } = this.facts.versionSchema
    return this.#codec ??= maker.encodedCodec(schemas.command)
  }

  /** Returns a command without its `undefined` fields that the log or a member lacks, if any. */
  withoutUndefined(command: Uint8Array): Uint8Array | undefined {
    const readers = [this.#declared, ...this.#others].filter(({ misread }) => misread === undefined)
    return UndefinedFields.leaveOut(command, this.#encodedCodec, readers.map(({ parts }) => parts))
  }

  /** `isVouched` is true if the command's feature level shows that all members know it. */
  judge(command: Uint8Array, isVouched: boolean): Verdict {
    const { hosted, leader, own } = this.facts
    const { content } = CommandLevels.read(command)
    const { decode, encode } = this.#encodedCodec
    const decoded = isFramed(content) ? Result.try(() => decode(content)) : Result.fail(undefined)
    if (Result.isFailure(decoded)) {
      // Only the servers' guards see inside a packed command, and they need the leader's layout.
      const isPacked = AnnouncedLayouts.isWrapped(hosted) && !this.#declared.knowsAll
      return isPacked ? { _tag: "Declare", layout: own } : undefined
    }
    const value = decoded.success
    if (this.#knowsLess && encode(value).length < content.length) {
      return { _tag: "Refuse", part: "a field of this command", servers: [leader] }
    }
    const lacking = this.#others.filter(({ find }) => find(value) !== undefined)
    const undeclared = this.#declared.find(value) ?? this.#unguarded(command)
    const part = lacking[0]?.find(value) ?? undeclared
    if (part === undefined) return undefined
    const unsure = undeclared === undefined || isVouched ? [] : this.#unsure
    const servers = [...new Set([...lacking.map(({ id }) => id), ...unsure])].toSorted()
    if (servers.length > 0) return { _tag: "Refuse", part, servers }
    // With three releases at once, only the parts that all of them have may be declared.
    const all = [own, ...this.#others.map(({ layout }) => layout)]
    const least = all.find((one) => all.every((other) => covers(other, one)))
    return least === undefined
      ? { _tag: "Refuse", part, servers: this.#others.map(({ id }) => id) }
      : { _tag: "Declare", part, layout: declarable(own, least) }
  }

  /** A program that lacks a declared part applies only commands that it would write alike. */
  #unguarded(command: Uint8Array): string | undefined {
    const { knowsAll, toOwn: { lost } } = this.#declared
    if (knowsAll || lost === undefined) return undefined
    const again = this.facts.hosted.machine.format?.reread(command)
    return again === undefined || areSame(again, command) ? undefined : `the new schema (${lost})`
  }
}
