/**
 * Finds the state machines that this server runs, each with its procedures (commands and queries).
 * A program may contain several versions of a machine. The running version is the one that the
 * machine currently uses.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import type { Sequenced } from "../../../domain/Entry.ts"
import type * as GuardedNode from "../../../layers/teams/GuardedNode.ts"
import { Forbidden, type Role } from "../../../services/errors/RaftErrors.ts"
import { describeDropped } from "../../../services/machine/interface/MachineNames.ts"
import type { Hosted } from "../../../services/machine/interface/NodeHooks.ts"
import { higher } from "../../../services/machine/interface/RequiredRoles.ts"
import * as Rights from "../../../services/machine/interface/Rights.ts"
import type { ServedSchemas, VersionSchema } from "../../../services/machine/interface/VersionSchemas.ts"
import { nearest } from "../../../services/machine/requests/Layouts.ts"
import type { Versions } from "../../../services/machine/typed/Contract.ts"
import { accessTo, type LiveProtocol } from "../../../services/machine/typed/TypedAccess.ts"
import * as Catalog from "../../../services/procedures/Catalog.ts"
import { type AnyReply, type AnyRequest, hasKey, type Procedure } from "../../../services/procedures/Procedures.ts"
import * as Errors from "../Errors.ts"
import type { ProcedureDescription } from "../MachinesApi.ts"
import * as ProcedureJson from "./ProcedureJson.ts"

export interface Callable
  extends ProcedureJson.ProcedureJson, Pick<ProcedureDescription, "hasKey" | "kind" | "name" | "role">
{}

export interface Running {
  readonly name: string
  /**
   * The name by which requests to the node address the machine. It is `undefined` if the machine is
   * the server's only one, and runs instead of the key-value store.
   */
  readonly address: string | undefined
  readonly version: number
  /**
   * True if the machine has versions besides the running one: an earlier one, or a later one that
   * this program already has.
   */
  readonly hasVersions: boolean
  readonly procedures: ReadonlyArray<Callable>
  readonly resultChangedAt: ServedSchemas["resultChangedAt"]
  readonly mayHideValue: ServedSchemas["mayHideValue"]
  readonly on: LiveProtocol<AnyRequest, AnyReply, AnyRequest, AnyReply>["on"]
}

const make = (
  hosted: Hosted,
  { all, mayHideValue, resultChangedAt }: ServedSchemas,
  running: VersionSchema
): Running | undefined => {
  const catalog = Catalog.find(running)
  if (catalog === undefined) return undefined
  const [earlier, later] = Arr.splitAt(all, all.indexOf(running))
  // Report the highest role that the running version or a later one requires for the procedure. The
  // node enforces that same role, because the machine may switch to a later version before a
  // request is executed.
  const roleOf = (tag: string, usual: Role): Role =>
    later.reduce((role, one) => higher(Catalog.find(one)?.roles?.[tag], role), usual)
  const callable = (kind: Callable["kind"], usual: Role) => (procedure: Procedure): Callable => ({
    ...ProcedureJson.make(procedure),
    name: procedure._tag,
    kind,
    role: roleOf(procedure._tag, usual),
    hasKey: hasKey(procedure)
  })
  return {
    name: hosted.name || catalog.name,
    address: hosted.name || undefined,
    version: running.version,
    hasVersions: running.version > 1 || all.length > 1,
    procedures: [
      ...catalog.commands.map(callable("command", "write")),
      ...catalog.queries.map(callable("query", "read"))
    ],
    resultChangedAt,
    mayHideValue,
    // Include the earlier versions. A retry with an old idempotency key gets the stored reply,
    // which may need an earlier version's schema to be decoded.
    on: accessTo([...earlier, running] as unknown as Versions, { allowsPacks: true })
  }
}

const latest = new WeakMap<Hosted, Running>()

const runningOf = (hosted: Hosted): Running | undefined => {
  const schemas = hosted.machine.nodeHooks?.versionSchemas
  if (schemas === undefined || hosted.drop?.index() !== undefined) return undefined
  const version = nearest(schemas, schemas.running())
  if (latest.get(hosted)?.version === version.version) return latest.get(hosted)
  const running = make(hosted, schemas, version)
  if (running !== undefined) latest.set(hosted, running)
  return running
}

/**
 * The state machines of this server, and the rights of the caller's token. `holder` is `undefined`
 * for a caller without a token.
 */
export interface Caller {
  readonly hosted: ReadonlyArray<Hosted>
  readonly isNewCommand: ((sequenced: Sequenced) => boolean) | undefined
  readonly holder: GuardedNode.Holder | undefined
}

const mayRead = ({ holder }: Caller, name: string): boolean =>
  holder?.rights === undefined || Rights.coverNamed(holder.rights, "read", "machine", name)

export const list = (caller: Caller): ReadonlyArray<Running> =>
  caller.hosted.flatMap((one) => runningOf(one) ?? []).filter(({ name }) => mayRead(caller, name))

/**
 * Returns the machine with this name. It checks the caller's rights before it looks, so that a
 * limited token can't tell which other machines exist.
 */
export const find = (caller: Caller, name: string): Effect.Effect<Running, Errors.NotFound | Forbidden> => {
  if (!mayRead(caller, name)) {
    const part = Rights.formatPart({ kind: "machine", name: name.slice(0, Rights.nameBytesMax), isPrefix: false })
    return Effect.fail(new Forbidden({ needed: "read", part }))
  }
  const all = list(caller)
  const found = all.find((one) => one.name === name)
  if (found !== undefined) return Effect.succeed(found)
  const droppedAt = caller.hosted.find((one) => one.name === name)?.drop?.index()
  if (droppedAt !== undefined) return Effect.fail(new Errors.NotFound({ message: describeDropped(name, droppedAt) }))
  const message = all.length === 0 || caller.hosted.some((one) => one.name === name)
    ? `no machine ${JSON.stringify(name.slice(0, Rights.nameBytesMax))} of Machine.make runs on this server; `
      + "other state machines have no procedures, so call them from a program"
    : ProcedureJson.lacks("this server", "machine", name, all.map((one) => one.name))
  return Effect.fail(new Errors.NotFound({ message }))
}
