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

/**
 * Returns a client's `propose` and `lane`, and records this pair in `undecorated`. The exported
 * `propose` below can then tell whether a program has decorated either function.
 */
export const writes = (plain: Writes["propose"], lane: Lane): Required<Writes> => {
  const propose: Writes["propose"] = (command) => waiting.get(command)?.(lane) ?? plain(command)
  undecorated.set(lane, propose)
  return { propose, lane }
}

/**
 * Proposes a command in a lane, normally by calling `inLane`.
 *
 * If a program has decorated `client.propose`, the decorator must see the command. So this calls
 * the decorator instead, with the bytes that `plain` returns. These bytes must work without a lane,
 * because the decorator may change them or send them elsewhere. If the decorator passes the same
 * array on to the original `propose`, the original finds the array in `waiting` and calls `inLane`
 * after all.
 */
export const propose = (client: Writes, plain: () => Uint8Array, inLane: (lane: Lane) => Sent): Sent => {
  const { lane } = client
  if (lane !== undefined && undecorated.get(lane) === client.propose) return inLane(lane)
  const command = plain()
  // The decorator may pass the command to another client, which then sends it in its own lane. But
  // if the program has decorated `lane` too, use that decorated `lane`.
  waiting.set(command, lane === undefined || undecorated.has(lane) ? inLane : () => inLane(lane))
  return client.propose(command)
}
