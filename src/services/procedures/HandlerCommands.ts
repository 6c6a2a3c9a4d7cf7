/**
 * A *consumer* handles the events of a state machine. While too many events are waiting for a
 * consumer, the leader refuses the machine's commands. This module flags the commands that a
 * consumer's own handler sends, so that the leader still accepts them.
 */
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
