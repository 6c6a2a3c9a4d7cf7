/** Derives idempotency keys from the option `primaryKey` of `Rpc.make`. */
import * as PrimaryKey from "effect/PrimaryKey"
import { keepSecondsMax } from "../machine/encoding/KeyEntries.ts"
import type { KeyRule } from "../machine/keys/KeyedCommands.ts"
import * as Durations from "../options/Durations.ts"
import { type AnyRequest, hasKey, type Procedure } from "./Procedures.ts"

const defaultKeep: Durations.Input = "24 hours"

const secondsOf = (keep: Durations.Input = defaultKeep): number => Durations.toMs(keep) / 1000

export const problem = (queries: ReadonlyArray<Procedure>, keep: Durations.Input | undefined): string | undefined => {
  const query = queries.find(hasKey)
  if (query !== undefined) {
    return `the query ${query._tag} has a primaryKey; remove it, because a query is safe to repeat`
  }
  return secondsOf(keep) >= 1 && secondsOf(keep) <= keepSecondsMax
    ? undefined
    : "keepKeys must be a time from a second to 136 years, such as \"24 hours\""
}

export const ruleOf = (commands: ReadonlyArray<Procedure>, keep: Durations.Input | undefined): KeyRule => {
  const methods = new Map<string, () => unknown>(
    commands.filter(hasKey).map(({ _tag, payloadSchema }) => [_tag, Object(payloadSchema).prototype[PrimaryKey.symbol]])
  )
  const keyOf = ({ _tag, ...payload }: AnyRequest): string | undefined => {
    const method = methods.get(_tag)
    if (method === undefined) return undefined
    const key = method.call(payload)
    // A missing field would otherwise give all callers one key.
    if (typeof key !== "string" || key === "") {
      throw new Error(`primaryKey of ${_tag} must return text that is not empty`)
    }
    return JSON.stringify([_tag, key])
  }
  return {
    keepSeconds: Math.ceil(secondsOf(keep)),
    tags: new Set(methods.keys()),
    keyOf: methods.size === 0 ? undefined : keyOf
  }
}
