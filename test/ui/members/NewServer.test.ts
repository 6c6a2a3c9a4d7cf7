import { assert, describe, it } from "@effect/vitest"
import type { Member } from "../../../src/services/status/ServerStatus.ts"
import { problemOf, startCommand, suggest } from "../../../src/ui/dashboard/members/NewServer.ts"

const members = (...urls: ReadonlyArray<string>): ReadonlyArray<Member> =>
  urls.map((url, i) => ({ id: `n${i + 1}`, url, role: "voter" }))

const local = members("http://127.0.0.1:7101", "http://127.0.0.1:7102", "http://127.0.0.1:7103")

describe("NewServer", () => {
  it("gives a new server the leader's --keep-voters and --replace-after", () => {
    const needs = { databases: [], hasTokens: false, keptVoters: { count: 3, replaceAfterMs: 90_000 } }
    assert.include(startCommand(suggest(local), local, needs), " --keep-voters 3 --replace-after 90s")
  })

  it("suggests the next id, and the next port of this machine", () => {
    assert.deepStrictEqual(suggest(local), { id: "n4", url: "http://127.0.0.1:7104", becomes: "voter" })
    assert.deepStrictEqual(suggest(members("http://10.0.0.1:7101", "http://10.0.0.2:7101")), {
      id: "n3",
      url: "",
      becomes: "voter"
    })
    assert.strictEqual(suggest([{ id: "main", url: null, role: "voter" }]).id, "")
  })

  it("says what is wrong with the input", () => {
    const problem = (id: string, url: string) => problemOf({ id, url, becomes: "voter" }, local)
    assert.isUndefined(problem("n4", "http://127.0.0.1:7104"))
    assert.include(problem("n3", "http://127.0.0.1:7104"), "n3 is a member already")
    assert.include(problem("n 4", "http://127.0.0.1:7104"), "The id must have")
    assert.include(problem("n4", "http://127.0.0.1:7101/"), "n1 has this address already")
    for (const url of ["", "n4", "ftp://127.0.0.1:7104", "http://127.0.0.1:99999"]) assert.isDefined(problem("n4", url))
  })

  it("makes the command that starts the server", () => {
    const plain = { databases: [], hasTokens: false }
    assert.strictEqual(
      startCommand({ id: "n4", url: "http://127.0.0.1:7104", becomes: "learner" }, local, plain),
      "titan serve --id n4 --listen 127.0.0.1:7104 --data-dir ./n4 --join http://127.0.0.1:7101 " +
        "--join http://127.0.0.1:7102 --join http://127.0.0.1:7103 --learner"
    )
    assert.strictEqual(
      startCommand(
        { id: "n2", url: "https://n2.example.org:7101", becomes: "voter" },
        members("https://n1.example.org:7101"),
        { databases: ["shop"], hasTokens: true }
      ),
      "titan serve --id n2 --listen 0.0.0.0:7101 --peer n2=https://n2.example.org:7101 --data-dir ./n2 " +
        "--join https://n1.example.org:7101 --database shop --tokens tokens --token-file operator.token " +
        "--tls-cert n2.crt --tls-key n2.key --tls-ca ca.crt"
    )
    assert.include(
      startCommand({ id: "n4", url: "http://127.0.0.1:7104", becomes: "voter" }, members("http://a;b:7101"), plain),
      "--join 'http://a;b:7101'"
    )
  })
})
