/** Methods of etcd's protocol that die, and the defects in the server's log. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as DefectReporter from "../../../src/layers/http/DefectReporter.ts"
import * as Messages from "../../../src/server/etcd/Messages.ts"
import { streaming, unary } from "../../../src/server/etcd/Method.ts"
import { type Line, withLog } from "../../layers/peerNode.ts"

const messages = { request: Messages.HashRequest, response: Messages.HashResponse, needs: undefined }
const planted = Effect.die(new Error("a planted bug"))

export const methods = [
  unary({ path: "/Test/Once", routes: ["/v3/once"], ...messages }, () => planted),
  streaming(
    { kind: "serverStream", path: "/Test/Stream", routes: ["/v3/stream"], ...messages },
    () => Stream.concat(Stream.succeed({}), Stream.fromEffect(planted))
  )
]

/** The problem that the log names. */
export const problem = "Error: a planted bug"

/** Waits for the next defect in the log. */
const reported = (lines: Queue.Dequeue<Line>) =>
  Effect.map(
    Effect.repeat(Queue.take(lines), { until: ({ level }) => level === "Error" }),
    ({ annotations }) => annotations["problem"]
  )

/** Runs `body`, which can wait for the next defect in the log. */
export const watched = <A, E, R>(body: (reported: Effect.Effect<unknown>) => Effect.Effect<A, E, R>) =>
  withLog((lines) => Effect.provide(body(reported(lines)), DefectReporter.layer))
