/**
 * The options of the store's operations. These tables generate the client's argument checks, the
 * JSON form of transactions, the query parameters, the flags of `titan list` and the reference
 * documentation.
 *
 * A new option also needs its encoding (`full-path/Operations.ts`), its effect (`store/Reads.ts` or
 * `store/Transactions.ts`), its public type (`client/Txn.ts`) and, if etcd has it too, a line in
 * `etcd/services/Operations.ts`.
 */

export interface Option {
  readonly type: "number" | "flag" | "key" | "sort" | "lease"
  /** The option's name as an HTTP query parameter and as a command-line flag. */
  readonly parameter: string
  readonly text: string
}

/** Maps the name that an option has in TypeScript and in JSON to its description. */
export type Table = Readonly<Record<string, Option>>

/** The values of an option of the type `sort`. Their order is part of the encoding. */
export const sortProperties = ["key", "value", "version", "createRevision", "revision"] as const

export const range = {
  limit: { type: "number", parameter: "limit", text: "Return at most this many keys" },
  after: { type: "key", parameter: "after", text: "Start with the first key after this one" },
  keysOnly: { type: "flag", parameter: "keys-only", text: "Return the keys without their values" },
  countOnly: { type: "flag", parameter: "count-only", text: "Return only the number of keys" },
  sortBy: { type: "sort", parameter: "sort-by", text: "Order of the keys; default: key" },
  descending: { type: "flag", parameter: "descending", text: "Begin with the last key in this order" },
  revision: { type: "number", parameter: "revision", text: "Read the store as it was after this revision" },
  minRevision: { type: "number", parameter: "min-revision", text: "Only keys changed at this revision or later" },
  maxRevision: { type: "number", parameter: "max-revision", text: "Only keys unchanged after this revision" },
  minCreateRevision: {
    type: "number",
    parameter: "min-create-revision",
    text: "Only keys created at this revision or later"
  },
  maxCreateRevision: {
    type: "number",
    parameter: "max-create-revision",
    text: "Only keys created at this revision or earlier"
  }
} as const satisfies Table

export const put = {
  lease: { type: "lease", parameter: "lease", text: "Delete the key when this lease ends" },
  keepLease: { type: "flag", parameter: "keep-lease", text: "Keep the lease of the key, which must exist" },
  previous: { type: "flag", parameter: "previous", text: "Return the key as it was before" }
} as const satisfies Table

export const deletion = {
  previous: { type: "flag", parameter: "previous", text: "Return the deleted keys" }
} as const satisfies Table

/**
 * Returns the problem if a put has both `lease` and `keepLease`. The text must not change, because
 * it is part of the result that every server computes from the log.
 */
export const putConflict = (given: { readonly lease?: unknown; readonly keepLease?: unknown }): string | undefined =>
  given.lease !== undefined && given.keepLease === true ? "give either lease or keepLease, not both" : undefined
