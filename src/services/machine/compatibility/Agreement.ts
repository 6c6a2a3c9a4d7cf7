/**
 * Decides whether the leader may append a command while the members run different programs.
 *
 * A *layout* describes the binary form of a schema (`SchemaLayout.ts`). A *part* is something that
 * one layout has and another may lack, such as a new field or a new kind of command. Each member
 * announces its layout when it connects. A *declaration* is a log entry that states the layout of
 * the commands after it.
 *
 * A member that is disconnected, or announces nothing, is assumed to know only the declared layout.
 * So the leader declares a layout with a new part only when a command uses that part and all
 * members have announced it. Until then, every server can go back to its old program.
 */
import * as Result from "effect/Result"
import type { NodeId } from "../../../domain/NodeId.ts"
import { areSame } from "../../../support/Bytes.ts"
import * as FixedWidths from "../encoding/FixedWidths.ts"
import { between, type Changes, covers } from "../encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import { UnknownParts } from "../encoding/UnknownParts.ts"
import { type Codec, isFramed } from "../encoding/ValueCodec.ts"
import type { Hosted } from "../interface/NodeHooks.ts"
import type { VersionSchema } from "../interface/VersionSchemas.ts"
import * as AnnouncedLayouts from "./AnnouncedLayouts.ts"
import * as CommandLevels from "./CommandLevels.ts"
import * as UndefinedFields from "./UndefinedFields.ts"

/**
 * Returns the layout that the leader declares. `own` is the leader's layout, and `agreed` has the
 * parts that its commands may use. The result combines the parts of `agreed` with the schema checks
 * of `own`, such as a maximum length. A server with a stricter check then notices the difference,
 * and tests each command before it applies it (`CommandGuard.ts`).
 */
export const declarable = (own: SchemaLayout, agreed: SchemaLayout = own): SchemaLayout => {
  if (covers(agreed, own)) return own
  // The checks of `own` must not cast doubt on the widths of `agreed`.
  const hasWidths = agreed.hasWidths ?? (FixedWidths.hasRange(own) && !FixedWidths.areInDoubt(agreed))
  return { nodes: agreed.nodes, checks: own.checks, ...(hasWidths && { hasWidths }) }
}

export interface Member {
  readonly id: NodeId
  /**
   * The layouts that the member last announced. They are kept while it is disconnected, although it
   * may return with another program.
   */
  readonly announcement: AnnouncedLayouts.Announcement | undefined
  readonly isConnected: boolean
}

/** The decision about a command. `undefined` means that the leader can append it as it is. */
export type Verdict =
  | { readonly _tag: "Refuse"; readonly part: string; readonly servers: ReadonlyArray<NodeId> }
  /**
   * The leader must append a declaration of `layout` before the command. `part` names the new part
   * that the command uses, and is absent if the leader can't decode the command.
   */
  | { readonly _tag: "Declare"; readonly part?: string; readonly layout: SchemaLayout }
  | undefined

/** A member's layout or the declared one, with the results of comparing it with the leader's. */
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
  // If `own` and `layout` read the same bytes differently, a server with `layout` would stop at any
  // command of the leader. So every command counts as unknown to that server.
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
  /**
   * True if the declared layout and the members' layouts match the leader's, so that the leader can
   * append commands without calling `judge`.
   */
  readonly isComplete: boolean
  readonly #declared: Other
  readonly #others: Array<Other & { readonly id: NodeId }> = []
  readonly #unsure: Array<NodeId> = []
  /**
   * True if the declared layout or a member's layout has a part that the leader lacks. The leader
   * would silently skip that part when it decodes a command.
   */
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
      // Once the log declares the leader's whole layout, two kinds of members are ignored when
      // commands are judged. The first has types that conflict with the declared ones, and would
      // make the leader refuse every command. The second has a wrapper around `apply`, which may
      // convert the commands that it doesn't know. Both check each command themselves before they
      // apply it (`CommandGuard.ts`).
      const isLeftToGuard = other.misread !== undefined || (announced.isWrapped && !covers(own, other.layout))
      if (!other.knowsAll && !(this.#declared.knowsAll && isLeftToGuard)) this.#others.push({ ...other, id })
    }
    this.isComplete = this.#declared.knowsAll && this.#others.length === 0 && !this.#knowsLess
  }

  get #encodedCodec(): Codec<unknown> {
    const { maker, schemas } = this.facts.versionSchema
    return this.#codec ??= maker.encodedCodec(schemas.command)
  }

  /**
   * Returns the command without each field whose value is `undefined`, if the declared layout or a
   * member's layout lacks that field. Otherwise the leader would refuse the command because of a
   * field that carries no value. Returns `undefined` if there is no such field.
   */
  withoutUndefined(command: Uint8Array): Uint8Array | undefined {
    const readers = [this.#declared, ...this.#others].filter(({ misread }) => misread === undefined)
    return UndefinedFields.leaveOut(command, this.#encodedCodec, readers.map(({ parts }) => parts))
  }

  /**
   * Decides whether the leader may append a command. `isVouched` is true if the command needs a
   * feature level that proves that all members know the command. Members that are disconnected or
   * have announced nothing then don't block it.
   */
  judge(command: Uint8Array, isVouched: boolean): Verdict {
    const { hosted, leader, own } = this.facts
    const { content } = CommandLevels.read(command)
    const { decode, encode } = this.#encodedCodec
    const decoded = isFramed(content) ? Result.try(() => decode(content)) : Result.fail(undefined)
    if (Result.isFailure(decoded)) {
      // A program's wrapper may unpack this command, for example by decompressing it. The leader
      // can't see inside, so each server checks it before `apply`. For that, the log must declare
      // the leader's whole layout.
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
    // The members may run three different releases. Declare only the parts that all of them have.
    const all = [own, ...this.#others.map(({ layout }) => layout)]
    const least = all.find((one) => all.every((other) => covers(other, one)))
    return least === undefined
      ? { _tag: "Refuse", part, servers: this.#others.map(({ id }) => id) }
      : { _tag: "Declare", part, layout: declarable(own, least) }
  }

  /**
   * If the declared layout has a part that a server lacks, that server decodes and re-encodes each
   * command, and stops if the bytes differ (`CommandGuard.ts`). The leader can be such a server. If
   * this command would make the leader itself stop in this way, returns a description of the part
   * that the leader lacks.
   */
  #unguarded(command: Uint8Array): string | undefined {
    const { knowsAll, toOwn: { lost } } = this.#declared
    if (knowsAll || lost === undefined) return undefined
    const again = this.facts.hosted.machine.format?.reread(command)
    return again === undefined || areSame(again, command) ? undefined : `the new schema (${lost})`
  }
}
