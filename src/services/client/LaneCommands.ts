/**
 * Sends a command to its *lane*, a separate session with its own batches (`Lanes.ts`). If a program
 * has decorated the client's `propose`, the command still passes through that decorator.
 */
import type { Propose } from "./Lanes.ts"

type Lane = (name: string, isEager: boolean) => Propose
type Sent = ReturnType<Propose>

interface Writes {
  readonly propose: (command: Uint8Array) => Sent
  readonly lane?: Lane
}

const waiting = new WeakMap<Uint8Array, (lane: Lane) => Sent>()
const undecorated = new WeakMap<Lane, Writes["propose"]>()

/** Returns the members of a client that write. */
export const writes = (plain: Writes["propose"], lane: Lane): Required<Writes> => {
  const propose: Writes["propose"] = (command) => waiting.get(command)?.(lane) ?? plain(command)
  undecorated.set(lane, propose)
  return { propose, lane }
}

/**
 * Proposes a command by calling `inLane`. If a program has decorated `client.propose`, the
 * decorator must see the command, so this calls it with the bytes from `plain` instead. These bytes
 * must work without a lane, because the decorator may change them or send them elsewhere. If it
 * passes the same array on to the original `propose`, that one calls `inLane` after all.
 */
export const propose = (client: Writes, plain: () => Uint8Array, inLane: (lane: Lane) => Sent): Sent => {
  const { lane } = client
  if (lane !== undefined && undecorated.get(lane) === client.propose) return inLane(lane)
  const command = plain()
  // The client that gets the command uses its own lanes, unless those are decorated too.
  waiting.set(command, lane === undefined || undecorated.has(lane) ? inLane : () => inLane(lane))
  return client.propose(command)
}
