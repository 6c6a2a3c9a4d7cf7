import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { resolve } from "node:path"
import { inspect } from "node:util"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import * as Bucket from "../../../../src/features/archive/s3/Bucket.ts"

const keys = { AWS_ACCESS_KEY_ID: "hush-key", AWS_SECRET_ACCESS_KEY: "hush-secret\n" }

describe("the location of an archive", () => {
  it.effect.each([
    ["some/folder/", resolve("some/folder")],
    ["./s3:folder", resolve("s3:folder")],
    ["s3://bucket/", "s3://bucket"],
    ["S3://bucket/a b/ü@1//", "s3://bucket/a b/ü@1"]
  ])("%s is valid", ([location = "", expected]) =>
    Effect.gen(function*() {
      assert.isUndefined(ArchiveLocation.problem(location, keys))
      const archive = yield* Effect.provide(Effect.service(Archive), ArchiveLocation.layer(location, keys))
      assert.strictEqual(archive.location, expected)
    }))

  it.effect.each<readonly [string, ArchiveLocation.Environment, string]>([
    ["", {}, "is empty"],
    ["gs://bucket/hush", {}, "begins with gs://. Use a directory or s3://BUCKET/PREFIX"],
    ["https://key:hush@host/bucket", {}, "set AWS_ENDPOINT_URL"],
    ["s3://", {}, "names no bucket"],
    ["s3:///prefix", {}, "names no bucket"],
    ["s3:/bucket", {}, "names no bucket"],
    ["s3://key:hush@bucket/a", {}, "contains credentials"],
    ["s3://key:hush/more@bucket/a", {}, "contains credentials"],
    ["s3://bucket/a?secret=hush", {}, "has a query"],
    ["s3://localhost:9000/bucket", {}, "invalid name of a bucket"],
    ["s3://bucket/a/../b", {}, "Choose another"],
    ["s3://bucket//a", {}, "Choose another"],
    ["s3://bucket/a\n", {}, "control character"],
    [`s3://bucket/${"ü".repeat(351)}`, {}, "shorter"],
    ["s3://bucket", { AWS_SECRET_ACCESS_KEY: "" }, "Set AWS_SECRET_ACCESS_KEY;"],
    ["s3://bucket", { AWS_ACCESS_KEY_ID: "", AWS_SECRET_ACCESS_KEY: "", HOME: import.meta.dirname }, "or AWS_PROFILE"],
    ["s3://bucket", { AWS_ENDPOINT_URL: "https://a.test/{bucket}" }, "https://{bucket}.HOST"],
    ["s3://Bucket", { AWS_ENDPOINT_URL: "https://{bucket}.a.test" }, "has capitals"],
    ["s3://bucket", { AWS_SESSION_TOKEN: "hush\nhush" }, "AWS_SESSION_TOKEN contains"],
    ["s3://bucket", { AWS_DEFAULT_REGION: "hush.example/" }, "AWS_DEFAULT_REGION is not"],
    ["s3://bucket", { AWS_ENDPOINT_URL: "localhost:9000" }, "AWS_ENDPOINT_URL is not"],
    ["s3://bucket", { AWS_ENDPOINT_URL_S3: "http://key:hush@localhost" }, "AWS_ENDPOINT_URL_S3 contains credentials"]
  ])("%#: an invalid one gets an error without secrets", ([location, more, expected]) =>
    Effect.gen(function*() {
      const env = { ...keys, ...more }
      const { message } = yield* Effect.flip(Effect.provide(Effect.void, ArchiveLocation.layer(location, env)))
      assert.strictEqual(ArchiveLocation.problem(location, env), message)
      assert.include(message, expected)
      assert.notInclude(message, "hush")
    }))

  it.each<readonly [string, ArchiveLocation.Environment, string]>([
    ["s3://shop", { AWS_ENDPOINT_URL: "https://{bucket}.a.test/" }, "https://shop.a.test/a/1"],
    ["s3://minio", { AWS_ENDPOINT_URL: "https://minio.a.test" }, "https://minio.a.test/minio/a/1"],
    ["s3://shop", {}, "https://shop.s3.us-east-1.amazonaws.com/a/1"],
    ["s3://shop", { AWS_REGION: "eu-west-1", AWS_DEFAULT_REGION: "x" }, "https://shop.s3.eu-west-1.amazonaws.com/a/1"],
    ["s3://shop", { AWS_DEFAULT_REGION: "cn-north-1" }, "https://shop.s3.cn-north-1.amazonaws.com.cn/a/1"],
    ["s3://my.shop/ü (+)", {}, "https://s3.us-east-1.amazonaws.com/my.shop/%C3%BC%20%28%2B%29/a/1"],
    ["s3://shop", { AWS_ENDPOINT_URL: "http://localhost:9000/s3/" }, "http://localhost:9000/s3/shop/a/1"],
    ["s3://shop", { AWS_ENDPOINT_URL: "http://a.test", AWS_ENDPOINT_URL_S3: "http://b.test" }, "http://b.test/shop/a/1"]
  ])("%s with %j has the URL %s", (location, env, expected) => {
    const bucket = Bucket.parse(location, { ...keys, ...env })
    assert.strictEqual(typeof bucket === "string" ? bucket : Bucket.urlOf(bucket, "a/1").href, expected)
    assert.notInclude(inspect(bucket) + JSON.stringify(bucket), "hush")
  })
})
