/**
 * Conditions of a request on the revision of its key: the parameter `if-revision`, and the headers
 * `If-Match` and `If-None-Match` (RFC 9110, section 13). The entity tag of a key is its revision in
 * quotes.
 */
import * as Effect from "effect/Effect"
import * as Api from "./Api.ts"
import type { Request } from "./Responses.ts"

/** Returns the entity tag of a key at `revision`. */
export const formatTag = (revision: number): string => `"${revision}"`

/**
 * The entity tags of a header, or `isAny` for `*`. `If-Match` is compared with `strong`, which
 * leaves out weak tags such as `W/"7"`. `If-None-Match` is compared with `all`.
 */
interface Tags {
  readonly isAny: boolean
  readonly strong: ReadonlySet<string>
  readonly all: ReadonlySet<string>
}

/**
 * Matches one element of a list of entity tags, and the comma or the end of the text after it. The
 * element may be empty. Tags may contain commas.
 */
const element = /[\t ]*(?:(W\/)?("[!#-~\u0080-\u00FF]*")[\t ]*)?(,|$)/y

/** Parses the value of a header. Returns `undefined` if it is malformed. */
const parse = (value: string): Tags | undefined => {
  const strong = new Set<string>()
  const all = new Set<string>()
  if (value.trim() === "*") return { isAny: true, strong, all }
  element.lastIndex = 0
  for (;;) {
    const found = element.exec(value)
    if (found === null) return undefined
    const [, weak, tag, separator] = found
    if (tag !== undefined) all.add(tag)
    if (tag !== undefined && weak === undefined) strong.add(tag)
    if (separator === "") return all.size === 0 ? undefined : { isAny: false, strong, all }
  }
}

/** The conditions of a request on its key's revision, which is 0 if the key does not exist. */
export interface Condition {
  readonly ifMatch: Tags | undefined
  readonly ifNoneMatch: Tags | undefined
  readonly ifRevision: number | undefined
}

const isMatch = ({ ifMatch }: Condition, revision: number): boolean =>
  ifMatch === undefined || (revision !== 0 && (ifMatch.isAny || ifMatch.strong.has(formatTag(revision))))

const isNoneMatch = ({ ifNoneMatch }: Condition, revision: number): boolean =>
  ifNoneMatch === undefined || revision === 0 || !(ifNoneMatch.isAny || ifNoneMatch.all.has(formatTag(revision)))

/** Returns the error for a write to a key at `revision`, or `undefined` if the conditions hold. */
export const refusal = (
  condition: Condition,
  revision: number
): Api.PreconditionFailed | Api.RevisionMismatch | undefined => {
  const failed = isMatch(condition, revision)
    ? isNoneMatch(condition, revision) ? undefined : "If-None-Match"
    : "If-Match"
  if (failed !== undefined) {
    const found = revision === 0 ? "there is no such key" : `the key's entity tag is ${formatTag(revision)}`
    return new Api.PreconditionFailed({ message: `${failed}: ${found}; nothing was changed`, revision })
  }
  return condition.ifRevision === undefined || condition.ifRevision === revision
    ? undefined
    : new Api.RevisionMismatch({ revision })
}

/**
 * Returns all revisions that satisfy the condition. Returns `undefined` if the condition allows any
 * number of revisions, as `If-Match: *` does.
 */
export const candidates = (condition: Condition): ReadonlyArray<number> | undefined => {
  const { ifMatch, ifNoneMatch, ifRevision } = condition
  const named = ifRevision === undefined
    ? ifMatch?.isAny === false
      ? Array.from(ifMatch.strong, (tag) => Number(tag.slice(1, -1))).filter(Number.isSafeInteger)
      : ifNoneMatch?.isAny === true
      ? [0]
      : undefined
    : [ifRevision]
  return named?.filter((revision) => refusal(condition, revision) === undefined)
}

const malformed = (name: string): Api.BadRequest =>
  new Api.BadRequest({ message: `${name}: expected * or entity tags in quotes, as in "7"; nothing was changed` })

const rejected = (message: string): Effect.Effect<never, Api.BadRequest> => Effect.fail(new Api.BadRequest({ message }))

const ofPart = "content-range: a value is written as a whole; nothing was changed"

/**
 * Returns the condition of a write, or `undefined` if it has none. Refuses conditions that the
 * store cannot check, because ignoring them would turn the request into an unconditional write.
 */
export const ofWrite = (
  { headers }: Request,
  ifRevision: number | undefined
): Effect.Effect<Condition | undefined, Api.BadRequest> => {
  const { "if-match": match, "if-none-match": noneMatch } = headers
  if (headers["content-range"] !== undefined) return rejected(ofPart)
  if (headers["if-unmodified-since"] !== undefined && match === undefined) {
    return rejected("if-unmodified-since: keys have no dates; use If-Match with the key's ETag. Nothing was changed")
  }
  const ifMatch = match === undefined ? undefined : parse(match)
  const ifNoneMatch = noneMatch === undefined ? undefined : parse(noneMatch)
  if (match !== undefined && ifMatch === undefined) return Effect.fail(malformed("if-match"))
  if (noneMatch !== undefined && ifNoneMatch === undefined) return Effect.fail(malformed("if-none-match"))
  const isUnconditional = ifMatch === undefined && ifNoneMatch === undefined && ifRevision === undefined
  return Effect.succeed(isUnconditional ? undefined : { ifMatch, ifNoneMatch, ifRevision })
}

/** Returns the status of a read that found its key at `revision`. Ignores malformed headers. */
export const statusOfRead = ({ headers }: Request, revision: number): 200 | 304 | 412 => {
  const { "if-match": match, "if-none-match": noneMatch } = headers
  const condition: Condition = {
    ifMatch: match === undefined ? undefined : parse(match),
    ifNoneMatch: noneMatch === undefined ? undefined : parse(noneMatch),
    ifRevision: undefined
  }
  if (!isMatch(condition, revision)) return 412
  return isNoneMatch(condition, revision) ? 200 : 304
}

const conditional = ["if-match", "if-none-match", "if-unmodified-since", "content-range"] as const

/**
 * Refuses conditional headers such as `If-Match`. It is for routes that don't write a single key,
 * and so have no revision to compare them with.
 */
export const refuseAll = ({ headers }: Request): Effect.Effect<void, Api.BadRequest> => {
  const name = conditional.find((one) => headers[one] !== undefined)
  return name === undefined ? Effect.void : rejected(`${name}: only writes of keys take this; nothing was changed`)
}
