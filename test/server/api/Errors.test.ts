/** Compares the responses of errors with their description in the HTTP API. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Schema from "effect/Schema"
import * as StoreErrors from "../../../src/layers/kv/client/StoreErrors.ts"
import * as Errors from "../../../src/server/api/Errors.ts"
import * as RaftErrors from "../../../src/services/errors/RaftErrors.ts"
import { Malformed } from "../../../src/services/StateMachine.ts"

const documented: Readonly<Record<string, unknown>> = { ...Errors }

const errors = [
  new RaftErrors.NotLeader({}),
  new RaftErrors.Overloaded(),
  new RaftErrors.DiskFull({}),
  new RaftErrors.DiskFull({ isStoreFull: true }),
  new RaftErrors.TooLarge({ sizeBytes: 2, limitBytes: 1 }),
  new RaftErrors.OutcomeUnknown(),
  new RaftErrors.ReadUnconfirmed(),
  new RaftErrors.Stopped(),
  new RaftErrors.Behind({ minIndex: 1 }),
  new RaftErrors.SessionExpired({}),
  new RaftErrors.ChangeRefused({ reason: "Pending", message: "wait" }),
  new RaftErrors.SnapshotFailed({ message: "the disk is full" }),
  new Malformed({ message: "not applied: no", reason: "Unencodable" }),
  new Malformed({ message: "not applied: no", reason: "TooNew" }),
  new StoreErrors.RevisionMismatch({ key: "a", revision: 1 }),
  new StoreErrors.Compacted({ revision: 1 }),
  new StoreErrors.FutureRevision({ revision: 1 }),
  new StoreErrors.LeaseNotFound({ lease: 1 }),
  new StoreErrors.LeaseExists({ lease: 1 }),
  new StoreErrors.KeyNotFound({ key: Uint8Array.of(1) })
]

describe("the response of an error", () => {
  for (const error of errors) {
    it.effect(`has the status and the body that the API describes: ${error._tag} ${JSON.stringify(error)}`, () =>
      Effect.gen(function*() {
        const response = HttpServerResponse.toWeb(yield* HttpServerRespondable.toResponse(error))
        const body = (yield* Effect.promise(() => response.json())) as { readonly _tag: string }
        const schema = documented[body._tag]
        assert(Schema.isSchema(schema), body._tag)
        assert.strictEqual(response.status, schema.ast.annotations?.["httpApiStatus"])
        assert.isTrue(Schema.is(Schema.toEncoded(schema))(body), JSON.stringify(body))
      }))
  }
})
