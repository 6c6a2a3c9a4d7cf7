/** Tells clients of feature level 3 that writes wait for the upgrade of other servers. */
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import { failed } from "../../model/Messages.ts"

/**
 * Rewords the reply that some servers don't support a command yet (`Reply.tooNew`), because these
 * clients would report it as `NoDatabase`. The new reply has the reason `Migration`, the only
 * temporary reason that they know.
 */
export const forOldClient = (tooNew: Uint8Array): Uint8Array =>
  failed("Migration", `the database takes no writes during this upgrade: ${Reply.problemIn(tooNew).message}`)
