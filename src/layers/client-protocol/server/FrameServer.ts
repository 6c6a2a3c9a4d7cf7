/**
 * Answers the commands and queries that arrive as frames (`ClientFrames.ts`) on one connection. The
 * limits on calls in flight and on unsent answers are the same as for RPCs, but calls in frames are
 * counted separately.
 */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Socket from "effect/socket/Socket"
import type { Buffer } from "node:buffer"
import type { Socket as Stream } from "node:net"
import { type Answers, answersBytesMax, type ConnectionWith } from "../../../services/client/Connection.ts"
import { type Cut, Overloaded } from "../../../services/errors/RaftErrors.ts"
import type { Parents } from "../../../services/observation/Spans.ts"
import { NumberedMap } from "../../../support/NumberedMap.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import type { Frame } from "../../wire/Frames.ts"
import * as ClientFrames from "../ClientFrames.ts"
import { callsMax, findDefect, sortAnswers, type SortedAnswers } from "../ClientRpc.ts"
import * as FrameSocket from "../FrameSocket.ts"
import { type Room, unreadBytesMax } from "../ResponseBudget.ts"

interface Options {
  readonly here: Pick<ConnectionWith<never>, "propose" | "read">
  readonly context: Context.Context<never>
  readonly writer: FrameSocket.FrameWriter
}

class Calls {
  readonly #options: Options
  readonly #run: <A>(effect: Effect.Effect<A>) => Fiber.Fiber<A>
  /** The calls without an answer, by their ids. */
  readonly #underWay = new NumberedMap<Fiber.Fiber<unknown>>()
  /** The callers' tracing spans from a `parents` frame. They apply to the frame that follows it. */
  #parents: Parents | undefined

  constructor(options: Options) {
    this.#options = options
    this.#run = Effect.runForkWith(options.context)
  }

  /** Throws if the frame is malformed. */
  readonly receive = ({ body, kind }: Frame): void => {
    const { here } = this.#options
    const id = ClientFrames.readId(body)
    const parents = this.#parents
    this.#parents = undefined
    switch (kind) {
      case ClientFrames.kinds.propose: {
        const asked = ClientFrames.readCommands(body)
        return this.#answer(id, asked.length, here.propose(asked, parents), ClientFrames.toProposal.encode)
      }
      case ClientFrames.kinds.read: {
        const { consistency, queries } = ClientFrames.readQueries(body)
        return this.#answer(id, queries.length, here.read(queries, consistency, parents), ClientFrames.toRead.encode)
      }
      case ClientFrames.kinds.cancel:
        this.#parents = ClientFrames.readParents(body)
        return this.#underWay.get(id)?.interruptUnsafe()
      default:
        throw new RangeError(`a frame of kind ${kind} is out of place`)
    }
  }

  /** Interrupts the unanswered calls, after the connection has ended. */
  close(): void {
    for (const fiber of Array.from(this.#underWay.values())) fiber.interruptUnsafe()
  }

  #answer<F>(
    id: number,
    count: number,
    answers: Effect.Effect<Answers<F>>,
    encode: (id: number, sorted: SortedAnswers<NoInfer<F> | Cut | Overloaded>) => Buffer
  ): void {
    if (this.#underWay.has(id)) throw new RangeError(`two calls have the id ${id}`)
    const { writer } = this.#options
    const answer = (all: Answers<F | Overloaded>): void => writer.write(encode(id, sortAnswers(all, this.#room())))
    if (this.#underWay.size >= callsMax) return answer(Array.from({ length: count }, () => Exit.fail(new Overloaded())))
    const answered = Effect.flatMap(answers, (all) => {
      const defect = findDefect(all)
      answer(all)
      return defect === undefined ? Effect.void : ErrorReporter.report(defect)
    })
    // Catch all defects. The Raft node's main loop may resume this fiber directly when it completes
    // the call, and an exception must not reach that loop.
    const fiber = this.#run(Effect.catchCause(answered, (cause) => {
      if (Cause.hasInterrupts(cause)) return Effect.void
      const defects = Array.from({ length: count }, (_, at) => ({ at, message: "the server failed at this call" }))
      writer.write(encode(id, { results: defects.map(() => new Uint8Array(0)), failures: [], defects }))
      return ErrorReporter.report(cause)
    }))
    if (fiber.pollUnsafe() !== undefined) return
    this.#underWay.set(id, fiber)
    fiber.addObserver(() => void this.#underWay.delete(id))
  }

  /** Returns the function that reserves room for the answers of one message. */
  #room(): Room {
    const waiting = this.#options.writer.waitingBytes
    let own = 0
    return (bytes) => {
      if (own > answersBytesMax || (waiting + own > 0 && waiting + own + bytes > unreadBytesMax)) return false
      own += bytes
      return true
    }
  }
}

/** The connection from which this process has most recently received a chunk. */
let latest: symbol | undefined

/**
 * Returns a function to call for each chunk of one connection. That function returns true if the
 * previous chunk that this process received came from the same connection. The requests of a lone
 * client are then handled at once, while those of many clients are still batched.
 */
const makeIsAlone = (): () => boolean => {
  const own = Symbol()
  return () => {
    const isAlone = latest === own
    latest = own
    return isAlone
  }
}

/** Serves a connection. Returns the socket on which its RPCs arrive. */
export const serve = (
  options: Omit<Options, "writer">,
  socket: Socket.Socket,
  stream: Stream
): Socket.Socket => {
  const calls = new Calls({ ...options, writer: new FrameSocket.FrameWriter(stream) })
  const { reader, writer } = FrameSocket.rpcs(
    socket,
    calls.receive,
    {
      stream,
      isUrgent: makeIsAlone(),
      onRead: (incomplete) => void WebSocketRoute.completedBytes.set(stream, stream.bytesRead - incomplete)
    }
  )
  return Socket.make({
    writer,
    reader: Effect.andThen(Effect.addFinalizer(() => Effect.sync(() => calls.close())), reader)
  })
}
