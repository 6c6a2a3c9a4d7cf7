/** Describes the commands of a typed machine for the checks of schemas. */
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import { withKeyOf } from "../encoding/KeyEntries.ts"
import { describe } from "../encoding/SchemaLayout.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { Format } from "../interface/Extensions.ts"

export const makeFormat = <C>(
  apply: Format["apply"],
  schemas: { readonly command: Schema.Codec<C, unknown> },
  { command }: { readonly command: Codec<C> }
): Format => ({
  apply,
  command: describe(schemas.command),
  isReadable: (bytes) => {
    try {
      command.decode(bytes)
      return true
    } catch {
      return false
    }
  },
  reread: (bytes) => Result.getOrUndefined(Result.try(() => withKeyOf(bytes, command.encode(command.decode(bytes)))))
})
