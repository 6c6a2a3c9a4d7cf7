/** The commands and queries of the key-value store, and their results, declared with Schema. */
import * as Schema from "effect/Schema"
import { Revision } from "../model/Limits.ts"

/**
 * The commands that change the store: `Put` and `Delete`. With `ifRevision` they apply only if the
 * key has that revision.
 */
export const Command = Schema.TaggedUnion({
  Put: { key: Schema.String, value: Schema.Uint8Array, ifRevision: Schema.optionalKey(Revision) },
  Delete: { key: Schema.String, ifRevision: Schema.optionalKey(Revision) }
})

/**
 * The values of the schema {@link Command}.
 *
 * @category models
 * @since 0.1.0
 */
export type Command = typeof Command.Type

/** The result of a command. */
export const Result = Schema.TaggedUnion({
  Written: { revision: Revision },
  Deleted: { revision: Revision, deleted: Schema.Boolean },
  /**
   * Nothing changed, because the key's revision is not `ifRevision`. `revision` is its actual
   * revision, or 0 if the key does not exist.
   */
  RevisionMismatch: { revision: Revision },
  /** The command exceeds a limit, so nothing changed. */
  Invalid: { message: Schema.String }
})

/**
 * The values of the schema {@link Result}.
 *
 * @category models
 * @since 0.1.0
 */
export type Result = typeof Result.Type

/** The queries of the store: one key, or a range of keys in order. */
export const Query = Schema.TaggedUnion({
  Get: { key: Schema.String },
  /**
   * Lists the keys that start with `prefix`, in order, beginning with the first one after `after`,
   * and at most `limit` of them.
   */
  List: { prefix: Schema.String, limit: Schema.Int, after: Schema.optionalKey(Schema.String) }
})

/**
 * The values of the schema {@link Query}.
 *
 * @category models
 * @since 0.1.0
 */
export type Query = typeof Query.Type

/**
 * An item of a list: a key with its value.
 *
 * **Details**
 *
 * `revision` is the revision of the key's last write. `version` counts the writes since the key was
 * created, from 1.
 *
 * @category schemas
 * @since 0.1.0
 */
export const Item = Schema.Struct({
  key: Schema.String,
  value: Schema.Uint8Array,
  revision: Revision,
  version: Schema.Int
})

/**
 * The values of the schema {@link Item}.
 *
 * @category models
 * @since 0.1.0
 */
export type Item = typeof Item.Type

/** The answer to a query. */
export const Answer = Schema.TaggedUnion({
  Found: { value: Schema.Uint8Array, revision: Revision, version: Schema.Int },
  /** `revision` is the revision of the store's last mutation. */
  Missing: { revision: Revision },
  /**
   * `revision` is the revision of the store's last mutation. `more` is true if keys follow the last
   * item.
   */
  Listed: { items: Schema.Array(Item), revision: Revision, more: Schema.Boolean }
})

/**
 * The values of the schema {@link Answer}.
 *
 * @category models
 * @since 0.1.0
 */
export type Answer = typeof Answer.Type
