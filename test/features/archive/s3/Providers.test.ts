import { assert, describe, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import * as Providers from "../../../../src/features/archive/s3/Providers.ts"
import { type Fault, mockS3, refusal } from "../mockS3.ts"

type Variables = Readonly<Record<string, string>>

const inMinutes = (minutes: number): string => new Date(Date.now() + minutes * 60_000).toISOString()

const text = (body: string): Fault => (response) => response.end(body)

const role = (id: string, minutes = 40): Fault => (response) =>
  response.end(
    JSON.stringify({ AccessKeyId: id, SecretAccessKey: "hush", Token: "hush-2", Expiration: inMinutes(minutes) })
  )

const sts = (action: string): Fault => (response) =>
  response.end(
    `<${action}Response><${action}Result><Credentials><AccessKeyId>assumed</AccessKeyId>` +
      `<SecretAccessKey>hush</SecretAccessKey><SessionToken>hush-2</SessionToken>` +
      `<Expiration>${inMinutes(60)}</Expiration></Credentials></${action}Result></${action}Response>`
  )

/** Gives the process an empty home, and points S3, STS and the metadata service at mocks. */
const prepare = Effect.fnUntraced(function*(variables: Variables, config = "") {
  const s3 = yield* mockS3
  const aws = yield* mockS3
  const home = mkdtempSync(join(tmpdir(), "titan-home-"))
  onTestFinished(() => {
    vi.unstubAllEnvs()
    rmSync(home, { recursive: true })
  })
  mkdirSync(join(home, ".aws"))
  const configure = (content: string) => writeFileSync(join(home, ".aws/config"), content)
  configure(config)
  writeFileSync(join(home, "token"), "dummy")
  for (const name of Object.keys(process.env)) if (name.startsWith("AWS_")) vi.stubEnv(name, undefined)
  const env = {
    HOME: home,
    AWS_ENDPOINT_URL_S3: s3.env.AWS_ENDPOINT_URL,
    AWS_ENDPOINT_URL: "$MOCK",
    AWS_ENDPOINT_URL_STS: "$MOCK",
    AWS_EC2_METADATA_SERVICE_ENDPOINT: "$MOCK",
    ...variables
  }
  for (const [name, value] of Object.entries(env)) {
    vi.stubEnv(name, value.replace("$MOCK", aws.env.AWS_ENDPOINT_URL).replace("$HOME", home))
  }
  assert.strictEqual(process.env["AWS_EC2_METADATA_SERVICE_ENDPOINT"], aws.env.AWS_ENDPOINT_URL)
  yield* TestClock.setTime(Date.now())
  const keyOf = (archive: Archive["Service"]) =>
    Effect.map(archive.folders, () => /Credential=(\w+)/.exec(s3.received.at(-1)?.headers.authorization ?? "")?.[1])
  return { s3, aws, keyOf, configure }
})

const open = Effect.provide(Effect.service(Archive), ArchiveLocation.layer("s3://bucket"))

const arn = "arn:aws:iam::000000000000:role/dummy"
const container = { AWS_CONTAINER_CREDENTIALS_FULL_URI: "$MOCK/agent" }
const web = { AWS_WEB_IDENTITY_TOKEN_FILE: "$HOME/token", AWS_ROLE_ARN: arn }
const allowed = { AWS_EC2_METADATA_DISABLED: "false" }
const metadata = [text("token"), text("name"), role("instance")]
const keys = (id: string): string => `aws_access_key_id=${id}\naws_secret_access_key=hush`
const viaInstance = `role_arn=${arn}\ncredential_source=Ec2InstanceMetadata`

describe("credentials for S3", () => {
  it.effect.each<readonly [string, Variables, string, ReadonlyArray<Fault>, string]>([
    ["keys first", { ...container, AWS_ACCESS_KEY_ID: "own", AWS_SECRET_ACCESS_KEY: "hush" }, "", [], "own"],
    ["the default profile", container, `[default]\n${keys("usual")}`, [], "usual"],
    ["a named profile", { AWS_PROFILE: "a" }, `[default]\n${viaInstance}\n[profile a]\n${keys("a")}`, [], "a"],
    ["a web identity", web, "", [sts("AssumeRoleWithWebIdentity")], "assumed"],
    ["a container", container, "[default]\nregion=eu-west-1", [role("task")], "task"],
    ["an instance", allowed, "", metadata, "instance"],
    ["an instance through a profile", allowed, `[default]\n${viaInstance}`, [...metadata, sts("AssumeRole")], "assumed"]
  ])("come from %s", ([, variables, config, answers, expected]) =>
    Effect.gen(function*() {
      const { aws, keyOf } = yield* prepare(variables, config)
      aws.faults.push(...answers)
      assert.strictEqual(yield* keyOf(yield* open), expected)
      assert.lengthOf(aws.received, answers.length)
    }))

  it.effect.each<readonly [Variables, string]>([
    [{}, ""],
    [{}, `[default]\n${viaInstance}`],
    [{ AWS_EC2_METADATA_DISABLED: "true" }, `[default]\n${viaInstance}`],
    [{}, `[default]\nrole_arn=${arn}\nsource_profile=a\n[profile a]\n${viaInstance}`],
    [web, "[default]\ndefaults_mode=auto"]
  ])("%#: need a setting to use the metadata service", ([variables, config]) =>
    Effect.gen(function*() {
      const { aws } = yield* prepare(variables, config)
      assert.include((yield* Effect.flip(open)).message, "AWS_EC2_METADATA_DISABLED=false")
      assert.isEmpty(aws.received)
    }))

  it.effect("are renewed once after half of their lifetime, and kept if that fails", () =>
    Effect.gen(function*() {
      const { aws, keyOf } = yield* prepare(container)
      aws.faults.push(role("first"), refusal(500, ""), role("second", 80))
      const key = keyOf(yield* open)
      const steps = [[0, "first", 1], [19, "first", 1], [2, "first", 2], [11, "second", 3]] as const
      for (const [minutes, id, requests] of steps) {
        yield* TestClock.adjust(minutes * 60_000)
        assert.deepStrictEqual(yield* Effect.all([key, key], { concurrency: 2 }), [id, id])
        assert.lengthOf(aws.received, requests)
      }
    }))

  it.effect("are read and checked again when S3 refuses them", () =>
    Effect.gen(function*() {
      const { aws, configure, keyOf, s3 } = yield* prepare({}, `[default]\n${keys("old")}`)
      const key = keyOf(yield* open)
      const expired = refusal(400, "ExpiredToken", "<Message>hush</Message>")
      assert.strictEqual(yield* key, "old")
      configure(`[default]\n${keys("new")}`)
      s3.faults.push(expired)
      assert.strictEqual(yield* key, "new")
      s3.faults.push(expired, expired)
      assert.include((yield* Effect.flip(key)).message, "<redacted>). Check the credentials of the profile or role")
      configure(`[default]\n${viaInstance}`)
      assert.include((yield* Effect.flip(key)).message, "AWS_EC2_METADATA_DISABLED=false")
      assert.isEmpty(aws.received)
    }))

  it.effect("come from no other source after a failure, whose error has no secret", () =>
    Effect.gen(function*() {
      const { aws } = yield* prepare({ ...container, ...allowed })
      const issue = yield* Providers.make("eu-west-1")
      for (const answer of [text("hush"), role("hush\nhush")]) {
        aws.faults.push(answer)
        const { problem } = yield* Effect.flip(issue)
        assert.include(problem, "the container's role gave no credentials")
        assert.notInclude(problem, "hush")
      }
      assert.lengthOf(aws.received, 2)
    }))

  // The SDK marks this failure only by its message, so this test fails if that changes.
  it.effect("are not quoted from the command line of a credential_process that fails", () =>
    Effect.gen(function*() {
      yield* prepare({}, "[default]\ncredential_process=false hush")
      const { problem } = yield* Effect.flip(yield* Providers.make("eu-west-1"))
      assert.include(problem, "its credential_process failed")
      assert.notInclude(problem, "hush")
    }))
})
