/** Starts servers with a fake node that also serve the dashboard. */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Layer from "effect/Layer"
import type * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import * as Dashboard from "../../../src/server/ui/Dashboard.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

/** The base URLs of the servers of a test. */
export type Urls = Map<string, string>

export const valueBytesMax = 1000

/** Starts a server with the node, and adds its URL to `urls`. */
export const start = Effect.fnUntraced(function*(
  urls: Urls,
  node: FakeNode.FakeNode,
  tokens?: Tokens.Tokens
) {
  const urlOf = (id: string) => urls.get(id)
  const own = Layer.succeed(RaftNode, node.service)
  const dashboard = Layer.effectDiscard(Effect.gen(function*() {
    const answer = yield* Dashboard.make({
      node: node.service,
      recentEvents: Effect.sync(
        () => [{
          id: "1",
          server: node.status.id,
          timeMs: node.status.timeMs,
          kind: "Started",
          term: 1,
          text: "started"
        }]
      ),
      urlOf,
      name: "shop",
      tls: undefined,
      tokens,
      valueBytesMax,
      clientOf: () => Layer.provide(RaftClient.layerNode(), own)
    })
    const router = yield* HttpRouter.HttpRouter
    yield* router.addGlobalMiddleware((titan) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ url }) => url.startsWith("/ui") ? answer(titan) : titan)
    )
  }))
  const url = yield* FakeNode.serve(node, Layer.provideMerge(KvHttp.layer({ urlOf, tokens, valueBytesMax }), dashboard))
  urls.set(node.status.id, url)
  return url
})
