/**
 * The path of a request into a node. The *timeline* is the cluster's history since its creation or
 * its last restore or recovery. An *envelope* is a header that names the client's schemas. Commands
 * pass these stages as a batch, and a single command is a batch of one:
 *
 * 1. **Hold** until the id of the timeline is in the log (`Timelines.ts`), then until any switch of
 *    versions has ended, and then while a burst might exhaust the heap (`HeldBursts.ts`).
 * 2. **Translate**: check the envelope, and convert the command of an older client.
 * 3. **Admit** or refuse each command, and each part of a pack (`PackAdmission.ts`).
 * 4. **Register** it as waiting, or give it to a machine that runs it before it is appended.
 * 5. **Propose** the admitted commands, paced by origin (`Fairness.ts`). Commands of consecutive
 *    callers reach the core as one event.
 *
 * Reads are held for the first two reasons. `ReadRequests.ts` admits them, and they are translated
 * only when the state machine is about to answer them.
 */
import type { Proposal } from "../../domain/Event.ts"
import * as ByteArena from "../../support/ByteArena.ts"
import * as Envelope from "../machine/encoding/Envelope.ts"
import { hostedBy } from "../machine/interface/HostedMachines.ts"
import type { NodeParts } from "./NodeParts.ts"
import * as ChangeRequests from "./requests/ChangeRequests.ts"
import * as CommandAdmission from "./requests/CommandAdmission.ts"
import * as CommandRegistration from "./requests/CommandRegistration.ts"
import * as CommandRequests from "./requests/CommandRequests.ts"
import type { InnerRequests, NodeRequests, Parts } from "./requests/NodeRequests.ts"
import * as ReadRequests from "./requests/ReadRequests.ts"
import * as SessionOwners from "./requests/SessionOwners.ts"
import * as TimelineRequests from "./requests/TimelineRequests.ts"

/**
 * A batch with fewer bytes than this is always copied before it enters the log, because that is
 * cheaper than keeping the caller's buffer alive.
 */
const keptBytesMin = 4096

/**
 * Returns true if these commands fill at least half of their buffers, so that the log may keep them
 * without a copy. Anything else in those buffers, such as a refused command, stays in memory as
 * long as they do.
 */
const fillTheirMemory = (proposals: ReadonlyArray<Proposal>): boolean => {
  let bytes = 0
  for (const proposal of proposals) bytes += proposal.bytes.length
  if (bytes < keptBytesMin) return false
  let memoryBytes = 0
  let last: ArrayBufferLike | undefined
  for (const { bytes: { buffer } } of proposals) {
    if (buffer === last) continue
    last = buffer
    memoryBytes += buffer.byteLength
  }
  return 2 * bytes >= memoryBytes
}

/**
 * Returns the function that takes a batch of commands through stages 2 to 5 of this file's header.
 */
const entering = (parts: NodeParts): CommandRegistration.Enter => {
  const { earlyCommands, now, pacedWrites, turns } = parts
  const register = CommandRegistration.make(parts, earlyCommands, CommandAdmission.make(parts))
  const copy = ByteArena.make()
  return (commands, resume, sharesMemory, origin, head) => {
    const batch: CommandRegistration.Batch = { resume, origin, nowMs: now() }
    // Allocate the exact length. With `push`, V8 would reserve 17 slots for a single command.
    const proposals = Array<CommandRegistration.Registered>(commands.length)
    let admitted = 0
    let at = 0
    for (const asked of commands) {
      const proposal = register(batch, at++, asked, head)
      if (proposal !== undefined) proposals[admitted++] = proposal
    }
    if (admitted < proposals.length) proposals.length = admitted
    if (admitted === 0) return proposals
    // If the caller has an `origin`, its writes are paced, which may drop some commands of a batch.
    // The remaining ones would then keep the whole buffer alive, so such a batch is copied.
    const staysWhole = origin === undefined || admitted === 1
    if (!sharesMemory || !staysWhole || !fillTheirMemory(proposals)) {
      // Copy the bytes, because the node may still send a command from its log long after the
      // caller has reused the buffer.
      for (const proposal of proposals) proposal.bytes = copy(proposal.bytes)
    }
    if (origin === undefined) turns.propose(proposals)
    else {
      pacedWrites.pacing ??= origin.fairness.writes(parts)
      pacedWrites.pacing.add(origin.name, proposals)
    }
    return proposals
  }
}

/**
 * Wraps the requests for use by programs. The wrappers drop the internal parameter `head` (the head
 * of the envelope), because `Effect.forEach(commands, propose)` would pass an index in its place.
 */
const forPrograms = (inner: InnerRequests, { machine }: Parts): NodeRequests => {
  const propose: NodeRequests["propose"] = (command) => inner.propose(command)
  const read: NodeRequests["read"] = (query, options) => inner.read(query, options)
  // Let callers pass the envelope's head separately from the request only if the node has no
  // key-value store. If it has one, a request without a machine's name goes to the store. The store
  // must then see the whole envelope, so that it can refuse that request.
  if (hostedBy(machine).store === undefined) {
    Envelope.takeApart(propose, (head, command) => inner.propose(command, head))
    Envelope.takeApart(read, (head, query, options) => inner.read(query, options, head))
  }
  return { ...inner, propose, read }
}

export interface RequestStages {
  readonly ofPrograms: NodeRequests
  /**
   * The request methods for the state machine itself. Unlike those for programs, they don't wait
   * until the id of the timeline is in the log.
   */
  readonly ofMachine: NodeRequests
  readonly ownedBy: ReturnType<typeof SessionOwners.make>
}

export const make = (parts: NodeParts): RequestStages => {
  const { openSessionOf, ...commands } = CommandRequests.make(parts, entering(parts))
  const all = parts.upgrades.holding({ ...commands, ...ReadRequests.make(parts), ...ChangeRequests.make(parts) })
  return {
    ofPrograms: forPrograms(TimelineRequests.holding(all, parts.timelines, parts.state), parts),
    ofMachine: all,
    ownedBy: SessionOwners.make({ ...parts, all, openSessionOf })
  }
}
