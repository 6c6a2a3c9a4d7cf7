/**
 * Gives etcd users with the grants of Titan's limited tokens, and sends the same requests to both.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { directory } from "../cli/titan.ts"
import * as Teams from "../server/etcd/teams.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as EtcdCluster from "./EtcdCluster.ts"
import * as Transcript from "./Transcript.ts"

const users = ["root", ...Object.keys(Teams.rights)] as ReadonlyArray<Teams.User>

const grantOf = (role: string, right: string) => {
  const [access, prefix = ""] = right.split(":")
  const permType = access === "write" ? "READWRITE" : "READ"
  return ["role/grant", { name: role, perm: { permType, ...Teams.prefix(prefix) } }] as const
}

const setup: ReadonlyArray<readonly [path: string, body: object]> = [
  ...users.flatMap((user) => {
    const role = user === "root" ? user : `token:${user}`
    return [
      ["user/add", { name: user, password: Teams.tokenOf(user) }] as const,
      ["role/add", { name: role }] as const,
      ["user/grant", { user, role }] as const,
      ...user === "root" ? [] : Teams.rights[user].map((right) => grantOf(role, right))
    ]
  }),
  ["enable", {}]
]

const startBoth = Effect.gen(function*() {
  const server = yield* Teams.startWithTeams()
  const [member] = yield* EtcdCluster.make(yield* directory, 1)
  const etcd = `http://${member?.endpoint}`
  for (const [path, body] of setup) assert.isUndefined((yield* Teams.post(etcd, undefined, `auth/${path}`, body)).error)
  yield* Teams.untilUpgraded(server)
  return { etcd, titan: server.url }
})

/** Leaves out revisions and remaining times. */
const comparable = (answer: Teams.Answer): string =>
  JSON.stringify(answer, (name, value: unknown) => /^(?:header|TTL|rev|\w+_revision)$/.test(name) ? undefined : value)

/** The answers describe the server itself. */
const aboutServer = new Set(["cluster/member/list", "maintenance/status"])

const script = `
etcdctl --user "$SHOP" put shop/a 1
etcdctl --user "$SHOP" put pay/a 1
etcdctl --user "$SHOP" get shop/ --prefix
etcdctl --user "$SHOP" get shop/ --from-key
etcdctl --user "$SHOP" del "" --prefix
etcdctl --user "$SHOP" watch pay/ --prefix
etcdctl --user "$SHOP" lock shop/lock echo locked
etcdctl --user "$SHOP" lock pay/lock echo locked
etcdctl --user "$SHOP" elect pay/vote me
etcdctl --user "$SHOP" endpoint health
etcdctl --user "$SHOP" endpoint hashkv
etcdctl --user "$SHOP" user get shop --detail
etcdctl --user "$SHOP" user list
etcdctl --user "$SHOP" role get token:pay
etcdctl --user "$ROOT" user list
etcdctl --user "$ROOT" role list | grep token:
etcdctl --user "$ROOT" role get token:viewer
`

describeWith(["etcd", "etcdctl"], "limited tokens", () => {
  it.live(
    "get the answers and refusals of etcd's users, apart from the known differences",
    () =>
      Effect.gen(function*() {
        const { etcd, titan } = yield* startBoth
        const tokens = new Map<string, string | undefined>()
        for (const user of users) {
          const login = { name: user, password: Teams.tokenOf(user) }
          tokens.set(user, (yield* Teams.post(etcd, undefined, "auth/authenticate", login)).token)
        }
        const wrong: Array<string> = []
        for (const one of Teams.cases) {
          const [user, path, body, outcome, atEtcd = outcome] = one
          const reference = yield* Teams.post(etcd, tokens.get(user), path, body)
          const actual = yield* Teams.post(titan, Teams.tokenOf(user), path, body)
          const isAlike = outcome !== Teams.ok || atEtcd !== outcome || aboutServer.has(path) ||
            comparable(actual) === comparable(reference)
          if (
            isAlike && Teams.outcomeOf(path, reference) === atEtcd && Teams.outcomeOf(path, actual) === outcome
          ) continue
          wrong.push(`${Teams.titleOf(one)}: etcd ${comparable(reference)}, Titan ${comparable(actual)}`)
        }
        assert.strictEqual(wrong.join("\n"), "")
      }),
    { timeout: 180_000 }
  )

  it.live("make etcdctl print what it prints for etcd's users", () =>
    Effect.gen(function*() {
      const { etcd, titan } = yield* startBoth
      const cwd = yield* directory
      const run = (url: string) => {
        const logins = { SHOP: `shop:${Teams.tokenOf("shop")}`, ROOT: `root:${Teams.tokenOf("root")}` }
        const limits = { ETCDCTL_DIAL_TIMEOUT: "20s", ETCDCTL_COMMAND_TIMEOUT: "20s" }
        const env = { ETCDCTL_API: "3", ETCDCTL_ENDPOINTS: url, ...limits, ...logins }
        return Effect.map(Transcript.run(script, { cwd, env }), Transcript.comparable)
      }
      const [reference, actual] = yield* Effect.all([run(etcd), run(titan)], { concurrency: 2 })
      assert.deepStrictEqual(actual, reference)
      assert.strictEqual(actual[0]?.output, "OK")
    }), { tags: "long/etcd", timeout: 180_000 })
})
