/**
 * The client side of a connection with frames (`ClientFrames.ts`). It begins as an HTTP request
 * that upgrades to another protocol.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import type * as Scope from "effect/Scope"
import * as Socket from "effect/socket/Socket"
import type { Buffer } from "node:buffer"
import * as Http from "node:http"
import * as Https from "node:https"
import type { Duplex } from "node:stream"
import type { Answers, ConnectionWith } from "../../../services/client/Connection.ts"
import type { Parents } from "../../../services/observation/Spans.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { NumberedMap } from "../../../support/NumberedMap.ts"
import * as NodeSocket from "../../http/platform/NodeSocket.ts"
import { releaseHeader } from "../../http/RpcPaths.ts"
import { memberOptions } from "../../http/Tls.ts"
import type { Frame } from "../../wire/Frames.ts"
import * as ClientFrames from "../ClientFrames.ts"
import { serialization } from "../ClientRpc.ts"
import * as FrameSocket from "../FrameSocket.ts"

export interface Options {
  /** The address of the route, which begins with `http:` or `https:`. */
  readonly url: string
  readonly ca: string | undefined
  /** The id of the member at this address. Known only to a client that runs in a server. */
  readonly id?: string | undefined
  readonly headers: Readonly<Record<string, string>>
  readonly timeoutMs: number
}

/**
 * The time that a server has to answer the upgrade request, in milliseconds. Twice the time that
 * connecting took is added to it. The limit is needed because some proxies never answer a request
 * for a protocol that they don't know.
 */
const answerMsMax = 1000

/**
 * The client divides its wait for the answer into this many timers. If its own process is paused,
 * it can't read the answer, and the pause then uses up one timer instead of the whole wait.
 */
const answerSteps = 10

/**
 * Returns the socket option for how long Node tries one address of a host before it goes on to the
 * next. With Node's default of 250 ms, a host with several addresses would be unreachable if a
 * round trip takes longer.
 */
export const addressOptions = (timeoutMs: number): { readonly autoSelectFamilyAttemptTimeout: number } => ({
  autoSelectFamilyAttemptTimeout: Math.ceil(Math.min(Math.max(timeoutMs / 10, 250), 3000))
})

/**
 * The longest delay of Node's timers, which fire at once for a longer one. Effect's own timers have
 * no such limit.
 */
const timerMsMax = 2 ** 31 - 1

/**
 * The reason why an upgrade to frames has failed; a WebSocket may still work. `Silent` means that
 * no answer came, as from some proxies, or from a server that is busy or stopping.
 */
export type Refused = "Refused" | "Silent"

const failed = (cause: unknown, kind: "Unknown" | "Timeout" = "Unknown"): Socket.SocketError =>
  new Socket.SocketError({ reason: new Socket.SocketOpenError({ kind, cause }) })

/** Returns whether the server closed the connection without an answer. */
const isHungUp = (error: NodeJS.ErrnoException): boolean => error.code === "ECONNRESET"

interface Upgraded {
  readonly stream: Duplex
  readonly release: string | undefined
}

/** Asks for the upgrade. The stream is destroyed with the scope, even before it is open. */
const upgrade = (options: Options): Effect.Effect<Upgraded | Refused, Socket.SocketError, Scope.Scope> =>
  Effect.suspend(() => {
    let opened: { readonly destroy: () => unknown } | undefined
    const asked = Effect.callback<Upgraded | Refused, Socket.SocketError>((resume) => {
      const { ca, headers, id, timeoutMs, url } = options
      const isSecure = url.startsWith("https:")
      const beganMs = performance.now()
      const request = (isSecure ? Https : Http).request(url, {
        ...(ca === undefined ? {} : { ca }),
        headers: { ...headers, connection: "Upgrade", upgrade: ClientFrames.protocol },
        ...memberOptions(id),
        ...addressOptions(timeoutMs),
        agent: false
      })
      opened = request
      const timedOut = () => end(Effect.fail(failed(new Error(`no connection within ${timeoutMs} ms`), "Timeout")))
      let timer = setTimeout(timedOut, Math.min(timeoutMs, timerMsMax))
      const end = (result: Effect.Effect<Upgraded | Refused, Socket.SocketError>): void => {
        clearTimeout(timer)
        resume(result)
      }
      const refused = (how: Refused) => {
        request.destroy()
        end(Effect.succeed(how))
      }
      const awaitAnswer = (stepMs: number, steps: number): void => {
        timer = setTimeout(() => steps > 1 ? awaitAnswer(stepMs, steps - 1) : refused("Silent"), stepMs)
      }
      request.on("socket", (socket) =>
        socket.once(isSecure ? "secureConnect" : "connect", () => {
          clearTimeout(timer)
          awaitAnswer((answerMsMax + 2 * (performance.now() - beganMs)) / answerSteps, answerSteps)
        }))
      request.on("upgrade", (response, stream, head) => {
        opened = stream
        // Ignore errors here, because an error without a listener would crash the process. The
        // socket's reader reports that the connection has ended.
        stream.on("error", () => {})
        stream.setNoDelay(true)
        if (head.length > 0) stream.unshift(head)
        end(Effect.succeed({ stream, release: response.headersDistinct[releaseHeader]?.[0] }))
      })
      request.on("response", ({ statusCode = 0 }) => {
        if (statusCode < 500) return refused("Refused")
        request.destroy()
        end(Effect.fail(failed(new Error(`Unexpected server response: ${statusCode}`))))
      })
      request.on("error", (error) => end(isHungUp(error) ? Effect.succeed("Silent") : Effect.fail(failed(error))))
      request.end()
      return Effect.sync(() => clearTimeout(timer))
    })
    return Effect.andThen(
      Effect.addFinalizer(() => Effect.sync(() => void opened?.destroy())),
      Effect.catchDefect(asked, (defect) => Effect.fail(failed(defect)))
    )
  })

type Resume = (body: Effect.Effect<Uint8Array, Socket.SocketError>) => void

/** The calls that wait for an answer. */
class Calls {
  readonly #waiting = new NumberedMap<Resume>()
  readonly #writer: FrameSocket.FrameWriter
  #lastId = 0
  #end: Exit.Exit<never, Socket.SocketError> | undefined

  constructor(stream: Duplex) {
    this.#writer = new FrameSocket.FrameWriter(stream)
  }

  /** Sends a request, and returns the body of the frame that answers it. */
  ask(encode: (id: number) => Buffer, parents: Parents | undefined): Effect.Effect<Uint8Array, Socket.SocketError> {
    return Effect.callback((resume) => {
      if (this.#end !== undefined) return resume(this.#end)
      const id = this.#lastId = (this.#lastId + 1) >>> 0
      this.#waiting.set(id, resume)
      if (parents !== undefined) this.#writer.write(ClientFrames.parents(id, parents))
      this.#writer.write(encode(id))
      return Effect.sync(() => {
        if (this.#waiting.delete(id)) this.#writer.write(ClientFrames.cancel(id))
      })
    })
  }

  readonly receive = ({ body, kind }: Frame): void => {
    if (kind !== ClientFrames.kinds.answers) throw new RangeError(`a frame of kind ${kind} is out of place`)
    const id = ClientFrames.readId(body)
    const resume = this.#waiting.get(id)
    this.#waiting.delete(id)
    resume?.(Effect.succeed(body))
  }

  end(exit: Exit.Exit<unknown, unknown>): void {
    this.#end = Exit.isFailure(exit) ? exit as Exit.Exit<never, Socket.SocketError> : Exit.interrupt()
    const all = [...this.#waiting.values()]
    this.#waiting.clear()
    for (const resume of all) resume(this.#end)
  }
}

export interface FrameConnection extends Pick<ConnectionWith<Socket.SocketError>, "propose" | "read"> {
  /**
   * The socket for Effect RPC. `propose` and `read` also depend on it: their answers arrive only
   * while this socket is being read.
   */
  readonly socket: Socket.Socket
  /** The release of Titan that the server has announced, if it has. */
  readonly release: string | undefined
}

/** An encoded RPC `Pong`. It is copied, because a view would keep the encoder's 64 KiB alive. */
const pong = Effect.map(RpcSerialization.RpcSerialization, (rpc) => {
  const encoded = rpc.makeUnsafe().encode({ _tag: "Pong" })
  return typeof encoded === "string" ? new TextEncoder().encode(encoded) : new Uint8Array(encoded ?? [])
}).pipe(Effect.provide(serialization))

/** Opens a connection that lasts as long as the scope. */
export const open = Effect.fnUntraced(function*(
  options: Options
): Effect.fn.Return<FrameConnection | Refused, Socket.SocketError, Scope.Scope> {
  const upgraded = yield* upgrade(options)
  if (typeof upgraded === "string") return upgraded
  const { release, stream } = upgraded
  const calls = new Calls(stream)
  const clock = yield* Clock.Clock
  const { reader, writer } = FrameSocket.rpcs(
    yield* NodeSocket.fromDuplex(Effect.succeed(stream)),
    calls.receive,
    { stream, alive: { pong: yield* pong, now: () => monotonicMs(clock) } }
  )
  const ask = <F>(encode: (id: number) => Buffer, decode: (body: Uint8Array) => Answers<F>, parents?: Parents) =>
    Effect.map(calls.ask(encode, parents), decode)
  return {
    release,
    socket: Socket.make({
      writer,
      reader: Effect.andThen(Effect.addFinalizer((exit) => Effect.sync(() => calls.end(exit))), reader)
    }),
    propose: (asked, parents) => ask((id) => ClientFrames.propose(id, asked), ClientFrames.toProposal.decode, parents),
    read: (queries, consistency, parents) =>
      ask((id) => ClientFrames.read(id, queries, consistency), ClientFrames.toRead.decode, parents)
  }
})
