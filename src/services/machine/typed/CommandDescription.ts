/**
 * Describes the command format of a typed machine, so that the node can compare it with other
 * servers' formats and test whether a command is readable.
 */
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import { withKeyOf } from "../encoding/KeyEntries.ts"
import { describe } from "../encoding/SchemaLayout.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import type { Format } from "../interface/Extensions.ts"
import type { LeaderTrust } from "./LeaderTrust.ts"

const reread = <C>({ decode, encode }: Codec<C>, bytes: Uint8Array): Uint8Array | undefined =>
  Result.getOrUndefined(Result.try(() => withKeyOf(bytes, encode(decode(bytes)))))

export const makeFormat = <C>(
  apply: Format["apply"],
  schemas: { readonly command: Schema.Codec<C, unknown> },
  { command }: { readonly command: Codec<C> },
  { trusted }: { readonly trusted: Codec<C> },
  trust: LeaderTrust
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
  reread: (bytes) => reread(command, bytes),
  lenient: {
    isInForce: () => trust.trustsCommands,
    onLeader: (isChecking) => void (trust.hasCheckingLeader = isChecking),
    reread: (bytes) => trust.isWrapped ? undefined : reread(trusted, bytes)
  }
})
