import { assert, it } from "@effect/vitest"
import { flagForAdvice, memberUrls, withEndpoint } from "../../../src/ui/dashboard/state/Endpoint.ts"

it("adds the addresses of all servers to a command that would not find it", () => {
  const urls = ["http://127.0.0.1:22000", "http://127.0.0.1:22001"]
  assert.strictEqual(
    withEndpoint("titan lock report -- sleep 60", urls),
    "titan lock report --endpoint http://127.0.0.1:22000,http://127.0.0.1:22001 -- sleep 60"
  )
  assert.strictEqual(
    withEndpoint("titan put greeting hello", urls),
    "titan put greeting hello --endpoint http://127.0.0.1:22000,http://127.0.0.1:22001"
  )
})

it("names the servers if only some have a default address, and quotes them for the shell", () => {
  assert.strictEqual(
    withEndpoint("titan status", ["http://127.0.0.1:7103", "http://[::1]:7104"]),
    "titan status --endpoint 'http://127.0.0.1:7103,http://[::1]:7104'"
  )
})

it("leaves out removed servers", () => {
  const servers = [{ member: null, url: "http://n1" }, { member: "voter", url: "http://n2" }] as const
  assert.deepStrictEqual(memberUrls(servers), ["http://n2"])
})

it("keeps a command that finds the cluster by itself", () => {
  const command = "titan put greeting hello"
  assert.strictEqual(withEndpoint(command, ["http://127.0.0.1:7101", "http://127.0.0.1:7102"]), command)
  assert.strictEqual(withEndpoint(command, []), command)
})

it("offers the flag for advice with a command that would not find the cluster", () => {
  const advice = ["Free some space.", "Save a backup with titan snapshot save."]
  assert.strictEqual(flagForAdvice(advice, ["http://a:1", "http://b:1"]), "--endpoint http://a:1,http://b:1")
  assert.strictEqual(flagForAdvice(advice, ["http://127.0.0.1:7101"]), "")
  const local = ["With titan dev, look there.", "Use titan recover.", "Run titan snapshot status LOCATION."]
  assert.strictEqual(flagForAdvice(local, ["http://a:1"]), "")
})
