/** Lets the handler of a consumer send commands while the backlog has reached its limit. */
import * as Context from "effect/Context"
import * as Marks from "../composition/Marks.ts"
import * as Envelope from "../machine/encoding/Envelope.ts"
import type { RaftClient } from "../RaftClient.ts"

export const IsInHandler = Context.Reference<boolean>("titan/Machine/IsInHandler", { defaultValue: () => false })

/** Returns a client that flags each command as sent by a consumer's handler. */
export const marking = (raft: RaftClient["Service"]): RaftClient["Service"] => ({
  ...raft,
  propose: Marks.copy(raft.propose, (command) => raft.propose(Envelope.ofHandler(command)))
})
