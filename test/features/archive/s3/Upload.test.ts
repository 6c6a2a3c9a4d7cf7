import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import { large, put } from "../../../contracts/archive.ts"
import { mockS3 } from "../mockS3.ts"

it.live("asks for encryption in the requests that create an object", () =>
  Effect.gen(function*() {
    const { env, received } = yield* mockS3
    const given = { ...env, AWS_S3_SSE: "aws:kms", AWS_S3_SSE_KMS_KEY_ID: "alias/titan" }
    const archive = yield* Effect.provide(Effect.service(Archive), ArchiveLocation.layer("s3://bucket", given))
    yield* Effect.all([put(archive, "a/1", "small"), put(archive, "a/2", large)])
    const header = "x-amz-server-side-encryption"
    assert.deepStrictEqual(
      received.map(({ headers }) => [headers[header], headers[`${header}-aws-kms-key-id`]].join()),
      ["aws:kms,alias/titan", "aws:kms,alias/titan", ",", ",", ","]
    )
    assert.include(ArchiveLocation.problem("s3://bucket", { ...env, AWS_S3_SSE: "yes" }), "must be AES256")
    assert.include(ArchiveLocation.problem("s3://bucket", { ...given, AWS_S3_SSE: "" }), "needs AWS_S3_SSE=aws:kms")
  }))
