/**
 * Decides why two servers have computed different results for one command. The servers may run
 * different releases of a user's program. The difference is harmless if one release's result schema
 * has a field that the other lacks. Any other difference shows nondeterminism.
 */
import * as Result from "effect/Result"
import { understood } from "../../services/machine/encoding/Reply.ts"
import { codec } from "../../services/machine/encoding/ValueCodec.ts"
import type { AnySchema } from "../../services/machine/interface/VersionSchemas.ts"
import { areSame } from "../../support/Bytes.ts"

/** An encoded result, with the result schema of the program that has computed it. */
export interface Computed {
  readonly reply: Uint8Array
  readonly schema?: AnySchema | undefined
}

const canWrite = (schema: AnySchema, reply: Uint8Array): boolean => {
  const { decode, encode } = codec(schema)
  const value = reply.slice(1)
  return Result.getOrElse(Result.try(() => areSame(encode(decode(value)), value)), () => false)
}

const exceeds = ({ reply, schema }: Computed, other: Computed): boolean =>
  schema !== undefined && other.schema !== undefined && canWrite(schema, reply) && !canWrite(other.schema, reply)

/**
 * Returns true if one result has a part, such as a field, that the other program's schema can't
 * express. Real servers tolerate such a difference.
 */
export const differInForm = (a: Computed, b: Computed): boolean =>
  a.reply[0] === understood && b.reply[0] === understood && (exceeds(a, b) || exceeds(b, a))
