/**
 * Polls for a large command that is still running, without sending its bytes again. The poll is a
 * tiny command with the original's sequence number in the session, but with content that no state
 * machine can decode. A server that knows the number answers as it would for the original. Any
 * other server answers `unreadable` without appending anything to the log, and the client then
 * sends the original again.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as NamedRequests from "../machine/encoding/NamedRequests.ts"
import * as Reply from "../machine/encoding/Reply.ts"
import type { WriteTraffic } from "./ClientSession.ts"
import type { Connection } from "./Connection.ts"

type Send = WriteTraffic["send"]
type Write = Parameters<Send>[1][number]

/** A command of up to this many bytes is polled by sending it again in full. */
const repeatedBytesMax = 4096

const isLong = ({ bytes }: Write): boolean => bytes.length > repeatedBytesMax && NamedRequests.isNamed(bytes)

const toPoll = (item: Write): Write => ({
  ...item,
  bytes: NamedRequests.encode(NamedRequests.decode(item.bytes).name, Uint8Array.of(255))
})

export const withShortPolls = (send: Send): Send => {
  const runningAt = new WeakMap<Write, Connection>()
  return (connection, items) => {
    if (!items.some(isLong)) return send(connection, items)
    const sent = items.map((item) => runningAt.get(item) === connection ? toPoll(item) : item)
    for (const item of items) runningAt.delete(item)
    return Effect.map(send(connection, sent), (answers) =>
      answers.map((answer, i) => {
        const item = items[i]
        if (item === undefined || !isLong(item) || !Exit.isSuccess(answer)) return answer
        if (Reply.isRunning(answer.value)) runningAt.set(item, connection)
        return sent[i] !== item && answer.value[0] === Reply.unreadable[0] ? Exit.succeed(Reply.running) : answer
      }))
  }
}
