/** Derives idempotency keys from the option `primaryKey` of `Rpc.make`. */
import * as PrimaryKey from "effect/PrimaryKey"
import * as SchemaAST from "effect/SchemaAST"
import { keepSecondsMax } from "../machine/encoding/KeyEntries.ts"
import { allParts, findRepresentation } from "../machine/encoding/SchemaLayout.ts"
import { defaultOf } from "../machine/keys/FilledFields.ts"
import type { KeyRule } from "../machine/keys/KeyedCommands.ts"
import * as Durations from "../options/Durations.ts"
import { type AnyRequest, hasKey, plain, type Procedure } from "./Procedures.ts"

const defaultKeep: Durations.Input = "24 hours"

const secondsOf = (keep: Durations.Input = defaultKeep): number => Durations.toMs(keep) / 1000

interface Options {
  readonly commands: ReadonlyArray<Procedure>
  readonly queries: ReadonlyArray<Procedure>
  readonly keepKeys?: Durations.Input | undefined
  readonly sharedKeys?: { readonly [tag: string]: string | undefined } | undefined
  readonly dropKeys?: ReadonlyArray<string> | undefined
}

const sharingProblem = ({ commands, sharedKeys = {} }: Options): string | undefined => {
  for (const [tag, first] of Object.entries(sharedKeys)) {
    if (first === undefined) continue
    if (!commands.some((one) => one._tag === tag && hasKey(one))) {
      return `sharedKeys names ${tag}, which is no command with a primaryKey; write { NewName: "OldName" }`
    }
    if (typeof first !== "string" || Object.hasOwn(sharedKeys, first)) {
      return `sharedKeys must give ${tag} the first name of its procedure, as in { ${tag}: "OldName" }`
    }
  }
  return undefined
}

export const problem = (options: Options): string | undefined => {
  const { dropKeys = [], keepKeys: keep, queries } = options
  if (!Array.isArray(dropKeys) || dropKeys.some((tag) => typeof tag !== "string")) {
    return "dropKeys must list the names of procedures, such as [\"Pay\"]"
  }
  const query = queries.find(hasKey)
  if (query !== undefined) {
    return `the query ${query._tag} has a primaryKey; remove it, because a query is safe to repeat`
  }
  return secondsOf(keep) >= 1 && secondsOf(keep) <= keepSecondsMax
    ? sharingProblem(options)
    : "keepKeys must be a time from a second to 136 years, such as \"24 hours\""
}

/** True if a caller need not fill this part, so that it may be the same in all its calls. */
const mayBeUnfilled = (ast: SchemaAST.AST): boolean =>
  SchemaAST.isOptional(ast) || defaultOf(ast) !== undefined || ast._tag === "Null" || ast._tag === "Undefined"
  || (ast._tag === "Objects" && ast.indexSignatures.length > 0) ||
  /\/(Option|HashMap|ReadonlyMap)$/.test(findRepresentation(ast)?.id ?? "")

/** Returns the fields that an older client may leave out, as a whole or in part. */
const optionalFieldsOf = (procedure: Procedure): ReadonlySet<PropertyKey> => {
  const { ast } = plain(procedure).payloadSchema
  const fields = ast._tag === "Objects" ? ast.propertySignatures : []
  return new Set(fields.filter(({ type }) => allParts(type).some(mayBeUnfilled)).map(({ name }) => name))
}

/** True if a `primaryKey` function looks at one of these fields, or lists all fields. */
const readsAny = (method: () => unknown, payload: object, names: ReadonlySet<PropertyKey>): boolean => {
  let isRead = false
  const noting =
    <A>(read: (target: object, name: string | symbol) => A) => (target: object, name: string | symbol): A => {
      isRead ||= names.has(name)
      return read(target, name)
    }
  method.call(
    new Proxy(payload, {
      get: noting(Reflect.get),
      has: noting(Reflect.has),
      getOwnPropertyDescriptor: noting(Reflect.getOwnPropertyDescriptor),
      ownKeys: (target) => {
        isRead = true
        return Reflect.ownKeys(target)
      }
    })
  )
  return isRead
}

export const ruleOf = ({ commands, dropKeys = [], keepKeys: keep, sharedKeys = {} }: Options): KeyRule => {
  const firstNames = new Map(Object.entries(sharedKeys))
  const methods = new Map<string, () => unknown>(
    commands.filter(hasKey).map(({ _tag, payloadSchema }) => [_tag, Object(payloadSchema).prototype[PrimaryKey.symbol]])
  )
  const keyOf = ({ _tag, ...payload }: AnyRequest): string | undefined => {
    const method = methods.get(_tag)
    if (method === undefined) return undefined
    const key = method.call(payload)
    // Refuse a missing or empty key. All such calls would share it, and only the first would run.
    if (typeof key !== "string" || key === "") {
      throw new Error(`primaryKey of ${_tag} must return text that is not empty`)
    }
    return JSON.stringify([firstNames.get(_tag) ?? _tag, key])
  }
  // Computed at the first call, because a `Schema.suspend` may not resolve yet at the definition.
  let optional: ReadonlyMap<string, ReadonlySet<PropertyKey>> | undefined
  const isSupplied = ({ _tag, ...payload }: AnyRequest): boolean => {
    optional ??= new Map(commands.filter(hasKey).map((one) => [one._tag, optionalFieldsOf(one)]))
    const method = methods.get(_tag)
    const names = optional.get(_tag)
    return method !== undefined && names !== undefined && (names.size === 0 || !readsAny(method, payload, names))
  }
  return {
    isSupplied,
    keepSeconds: Math.ceil(secondsOf(keep)),
    dropped: dropKeys,
    shared: [...firstNames.values()],
    tags: new Set(methods.keys()),
    keyOf: methods.size === 0 ? undefined : keyOf
  }
}
