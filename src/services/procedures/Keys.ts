/** Derives idempotency keys from the option `primaryKey` of `Rpc.make`. */
import * as PrimaryKey from "effect/PrimaryKey"
import { propertiesOf } from "../../support/Properties.ts"
import { keepSecondsMax } from "../machine/encoding/KeyEntries.ts"
import { describe } from "../machine/encoding/Reply.ts"
import type { KeyRule } from "../machine/keys/KeyedCommands.ts"
import * as Durations from "../options/Durations.ts"
import { type AnyRequest, hasKey, type Procedure } from "./Procedures.ts"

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

/**
 * Returns a procedure's `primaryKey` function, which Effect stores as a method of the payload's
 * class.
 */
const keyMethodOf = ({ payloadSchema }: Procedure): () => unknown =>
  (propertiesOf(payloadSchema).prototype as PrimaryKey.PrimaryKey)[PrimaryKey.symbol]

export const ruleOf = ({ commands, dropKeys = [], keepKeys: keep, sharedKeys = {} }: Options): KeyRule => {
  const firstNames = new Map(Object.entries(sharedKeys))
  const methods = new Map(commands.filter(hasKey).map((one) => [one._tag, keyMethodOf(one)]))
  const keyOf = ({ _tag, ...payload }: AnyRequest): string | undefined => {
    const method = methods.get(_tag)
    if (method === undefined) return undefined
    let key: unknown
    try {
      key = method.call(payload)
    } catch (cause) {
      throw new Error(`primaryKey of ${_tag} throws ${describe(cause)}`, { cause })
    }
    // Refuse a missing or empty key. All such calls would share it, and only the first would run.
    if (typeof key !== "string" || key === "") {
      throw new Error(`primaryKey of ${_tag} must return text that is not empty`)
    }
    return JSON.stringify([firstNames.get(_tag) ?? _tag, key])
  }
  return {
    keepSeconds: Math.ceil(secondsOf(keep)),
    dropped: dropKeys,
    shared: [...firstNames.values()],
    tags: new Set(methods.keys()),
    keyOf: methods.size === 0 ? undefined : keyOf
  }
}
