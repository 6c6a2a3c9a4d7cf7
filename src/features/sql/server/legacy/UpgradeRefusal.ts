/** Tells clients of feature level 3 that writes wait for the upgrade of other servers. */
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import { failed } from "../../model/Messages.ts"

/**
 * Rewords a reply of `Reply.tooNew`, which these clients would report as `NoDatabase`. It uses
 * `Migration`, the only reason they know that is temporary.
 */
export const forOldClient = (tooNew: Uint8Array): Uint8Array =>
  failed("Migration", `the database takes no writes during this upgrade: ${Reply.problemIn(tooNew).message}`)
