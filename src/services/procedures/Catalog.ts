/** Lists the procedures of a `Machine` for its server, which needs them for calls over HTTP. */
import type { Role } from "../errors/RaftErrors.ts"
import type { VersionSchema } from "../machine/interface/VersionSchemas.ts"
import type { Procedure } from "./Procedures.ts"

export interface Catalog {
  readonly name: string
  readonly commands: ReadonlyArray<Procedure>
  readonly queries: ReadonlyArray<Procedure>
  readonly roles: { readonly [tag: string]: Role | undefined } | undefined
}

/**
 * The property under which a machine's options carry its catalog. The symbol is in the global
 * registry, because a program may load two copies of Titan.
 */
const key = Symbol.for("titan/Catalog")

/** Returns the part of the options of `StateMachine.make` that carries the catalog. */
export const asOption = (catalog: Catalog): object => ({ [key]: catalog })

/** Returns a version's catalog, or `undefined` if the version doesn't come from `Machine.make`. */
export const find = ({ schemas }: VersionSchema): Catalog | undefined => Reflect.get(schemas, key)
