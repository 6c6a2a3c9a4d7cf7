/**
 * Tests how `titan serve` uses its flags for TLS, tokens and the listen address, and how it reloads
 * changed files.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import { chmodSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Certificate from "../../../src/cli/certs/Certificate.ts"
import * as Credentials from "../../../src/cli/settings/Credentials.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Security from "../../../src/server/security/Security.ts"
import * as ClusterSettings from "../../../src/server/settings/ClusterSettings.ts"
import * as IntermediateCa from "../../cli/intermediateCa.ts"
import * as Titan from "../../cli/titan.ts"
import { authority, pairOf } from "../../layers/certificates.ts"
import { type Line, withLog } from "../../layers/peerNode.ts"

const clusterOf = (listen: string, isTls = false): ClusterSettings.Cluster => {
  const scheme = isTls ? "https" : "http"
  const parsed = ClusterSettings.parse({
    id: "n1",
    listen,
    peers: [`n1=${scheme}://127.0.0.1:7101`],
    cluster: "titan",
    join: [],
    isTls
  })
  assert("value" in parsed, JSON.stringify(parsed))
  return parsed.value
}

/** Creates a directory with the TLS files of n1, and returns the flags that name them. */
const set = Effect.map(Titan.directory, (directory) => {
  const path = (name: string) => join(directory, name)
  const write = (name: string, text: string, mode = 0o600) => writeFileSync(path(name), text, { mode })
  const pair = pairOf("n1")
  write("crt", pair.certificate)
  write("key", pair.key)
  write("ca", authority().certificate)
  const given: Security.Given = {
    certificate: path("crt"),
    key: path("key"),
    ca: path("ca")
  }
  return { path, write, given, cluster: clusterOf("127.0.0.1:7101", true) }
})

const refusalOf = <A, E>(opened: Effect.Effect<A, E>): Effect.Effect<E> =>
  Effect.matchEffect(opened, { onFailure: Effect.succeed, onSuccess: () => Effect.die(new Error("it was let")) })

const warningsIn = (lines: Queue.Dequeue<Line>) =>
  Effect.map(Queue.clear(lines), (all) => all.filter(({ level }) => level === "Warn").map(({ text }) => text))

describe("the listen address", () => {
  it.live("must be a loopback address without TLS, and the error says what to do", () =>
    Effect.gen(function*() {
      for (const host of ["127.0.0.1", "127.9.8.7", "[::1]", "localhost", "[::ffff:127.0.0.1]"]) {
        yield* Security.open(clusterOf(`${host}:7101`), {})
      }
      for (const host of ["0.0.0.0", "[::]", "10.0.0.1", "[fe80::1]", "[::ffff:10.0.0.1]", "no-such-host.invalid"]) {
        const error = yield* refusalOf(Security.open(clusterOf(`${host}:7101`), {}))
        assert.strictEqual(error._tag, "SettingsError", host)
        assert.include(
          error.message,
          "other machines can reach this address, and without TLS they could read and change everything"
        )
        assert.include(error.message, "Give --tls-cert, --tls-key and --tls-ca")
        assert.include(error.message, "--allow-plaintext-from-anywhere")
      }
    }))

  it.live("for clients of etcd has the same rule", () =>
    Effect.gen(function*() {
      const cluster = { ...clusterOf("127.0.0.1:7101"), etcd: { host: "0.0.0.0", port: 2379 } }
      const error = yield* refusalOf(Security.open(cluster, {}))
      assert.match(error.message, /^--etcd-listen 0\.0\.0\.0:2379: other machines can reach this address/)
      yield* Security.open({ ...cluster, etcd: { host: "127.0.0.1", port: 2379 } }, {})
    }))

  it.live("may be any address with --allow-plaintext-from-anywhere, which logs a warning", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        yield* Security.open(clusterOf("0.0.0.0:7101"), { allowPlaintext: true })
        const warnings = yield* warningsIn(lines)
        assert.strictEqual(warnings.length, 2)
        assert.include(warnings[0], "other machines can reach this server, and it has no TLS")
        assert.include(warnings[1], "--tokens is not set")
      })
    ))

  it.live("may be any address with TLS and tokens, but not with TLS alone", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { given, path, write } = yield* set
        const withEtcd = { ...clusterOf("127.0.0.1:7101", true), etcd: { host: "0.0.0.0", port: 2379 } }
        for (const allowPlaintext of [false, true]) {
          const own = yield* refusalOf(Security.open(clusterOf("0.0.0.0:7101", true), { ...given, allowPlaintext }))
          assert.match(own.message, /^--listen 0\.0\.0\.0:7101: .* Give --tokens/)
          const etcd = yield* refusalOf(Security.open(withEtcd, { ...given, allowPlaintext }))
          assert.match(etcd.message, /^--etcd-listen 0\.0\.0\.0:2379: .* Give --tokens/)
        }
        write("tokens", `${Tokens.create("a", "read").line}\n`)
        const { tls, tokens } = yield* Security.open(clusterOf("0.0.0.0:7101", true), {
          ...given,
          tokens: path("tokens")
        })
        assert.isDefined(tls)
        assert.isDefined(tokens)
        assert.deepStrictEqual(yield* warningsIn(lines), [])
      })
    ))

  it.live("is checked by the command before it creates any file", () =>
    Effect.gen(function*() {
      const cwd = yield* Titan.directory
      const args = ["serve", "--id", "n1", "--listen", "0.0.0.0:7101", "--peer", "n1=http://127.0.0.1:7101"]
      const { code, stderr } = yield* Titan.run(args, { cwd })
      assert.strictEqual(code, 2)
      assert.include(stderr, "--listen 0.0.0.0:7101: other machines can reach this address")
    }))
})

describe("a cluster", () => {
  const parse = (isTls: boolean, peers: ReadonlyArray<string>, joins: ReadonlyArray<string> = []) =>
    ClusterSettings.parse({ id: "n1", listen: "127.0.0.1:7101", peers, join: joins, cluster: "titan", isTls })

  it("uses TLS on all servers or on none", () => {
    const plain = "n1=http://127.0.0.1:7101"
    const secure = "n1=https://127.0.0.1:7101"
    assert.property(parse(false, [plain]), "value")
    assert.property(parse(true, [secure]), "value")
    const says = (parsed: ClusterSettings.Parsed<ClusterSettings.Cluster>) => "problem" in parsed ? parsed.problem : ""
    assert.include(
      says(parse(true, [secure, "n2=http://10.0.0.2:7101"])),
      "--peer n2=http://10.0.0.2:7101: with --tls-cert"
    )
    assert.include(
      says(parse(false, [plain, "n2=https://10.0.0.2:7101"])),
      "an https:// URL needs --tls-cert"
    )
    assert.include(says(parse(true, [], ["http://10.0.0.2:7101"])), "--join http://10.0.0.2:7101: with --tls-cert")
  })

  it("is joined by an https:// URL if it uses TLS", () => {
    const parsed = parse(true, [], ["https://10.0.0.2:7101"])
    assert.strictEqual("value" in parsed && parsed.value.url, "https://127.0.0.1:7101")
  })
})

describe("the TLS and token files", () => {
  it.live("are refused if they are invalid; the error names the flag and quotes no secret", () =>
    Effect.gen(function*() {
      const { cluster, given, path, write } = yield* set
      const { key } = pairOf("n1")
      const refusal = Effect.map(
        Effect.flip(Security.open(cluster, { ...given, tokens: path("tokens") })),
        ({ message }) => {
          for (const line of key.split("\n").filter((one) => one.length > 40)) assert.notInclude(message, line)
          return message
        }
      )
      const restore = () => {
        write("crt", pairOf("n1").certificate)
        write("key", key)
        write("ca", authority().certificate)
      }
      write("tokens", "titan_secret\n")
      assert.match(yield* refusal, /^--tokens .*: line 1: the role must be/)
      write("crt", pairOf("n2").certificate)
      assert.match(yield* refusal, /^--tls-cert .*: it names DNS:n2.* must have its id, n1, as a DNS name$/)
      restore()
      write("key", pairOf("n2").key)
      assert.match(yield* refusal, /^--tls-key .*: it must be the key of /)
      write("key", `${key.slice(0, 60)}\n`)
      assert.match(yield* refusal, /^--tls-key .*: it must be the key of /)
      restore()
      write("ca", authority("other").certificate)
      assert.match(yield* refusal, /^--tls-cert .*: no CA in --tls-ca /)
      write("ca", key)
      assert.match(yield* refusal, /^--tls-ca .*: it contains no PEM certificate/)
      restore()
      for (const mode of [0o644, 0o620, 0o602]) {
        chmodSync(path("key"), mode)
        assert.match(yield* refusal, /^--tls-key .*: others may read or change it \(mode 06..\): chmod 600 /)
      }
      chmodSync(path("key"), 0o640)
      chmodSync(path("tokens"), 0o604)
      assert.match(yield* refusal, /^--tokens .*: others may read or change it/)
      rmSync(path("crt"))
      assert.match(yield* refusal, /^--tls-cert .*: ENOENT/)
    }))

  it.live("must be files, because all users of a machine can read the keys in command lines", () =>
    Effect.gen(function*() {
      const args = ["serve", "--id", "n1", "--peer", "n1=https://127.0.0.1:7101", `--tls-key=${pairOf("n1").key}`]
      const { code, stderr } = yield* Titan.runHere(args)
      assert.strictEqual(code, 2)
      assert.include(stderr, "--tls-key: give the path of the file, not its content")
    }))

  it.live("may include a pipe with a token, which is read only once for all clients of a command", () =>
    Effect.gen(function*() {
      const path = join(yield* Titan.directory, "token")
      writeFileSync(path, "secret\n", { mode: 0o600 })
      const flags = { ca: Option.none(), tokenFile: Option.some(path) }
      const first = yield* Credentials.read(flags)
      writeFileSync(path, "")
      assert.deepStrictEqual(yield* Credentials.read({ ...flags }), first)
    }))

  it.live("must all be given for TLS", () =>
    Effect.gen(function*() {
      const { cluster, given } = yield* set
      const error = yield* Effect.flip(Security.open(cluster, { ...given, ca: undefined }))
      assert.strictEqual(error.message, "--tls-ca: missing; a server with TLS needs --tls-cert, --tls-key and --tls-ca")
    }))

  it.live("may contain a chain from the certificate to the CA", () =>
    Effect.gen(function*() {
      const { cluster, given, write } = yield* set
      // Two CAs have the same name, and only the one that signed the certificate counts.
      write("ca", `${authority("other").certificate}${Certificate.authority("cluster", Date.now()).certificate}`)
      assert.include((yield* Effect.flip(Security.open(cluster, given))).message, "no CA in --tls-ca")
      write("ca", `${authority("other").certificate}${authority().certificate}`)
      yield* Security.open(cluster, given)
      write("crt", `${pairOf("n1").certificate}${authority().certificate}`)
      yield* Security.open(cluster, given)
    }))

  it.live("must contain the root of the chain, because OpenSSL does not trust an intermediate CA alone", () =>
    Effect.gen(function*() {
      const { cluster, given, write } = yield* set
      write("crt", `${IntermediateCa.server.certificate}${IntermediateCa.intermediate}`)
      write("key", IntermediateCa.server.key)
      write("ca", IntermediateCa.intermediate)
      assert.include((yield* Effect.flip(Security.open(cluster, given))).message, "no CA in --tls-ca")
      write("ca", IntermediateCa.root)
      yield* Security.open(cluster, given)
      write("crt", IntermediateCa.server.certificate)
      write("ca", `${IntermediateCa.intermediate}${IntermediateCa.root}`)
      yield* Security.open(cluster, given)
    }))
})

/** Returns the next log line that starts with `text`. */
const line = (lines: Queue.Dequeue<Line>, ...texts: ReadonlyArray<string>) =>
  Queue.take(lines).pipe(Effect.repeat({ until: (one) => texts.some((text) => one.text.startsWith(text)) }))

/**
 * Runs checks of the files until one logs such a line. A single step of the clock could come while
 * the previous check still reads files, and the next check would then never be due.
 */
const checkedLine = (lines: Queue.Dequeue<Line>, ...texts: ReadonlyArray<string>) =>
  Effect.raceFirst(
    line(lines, ...texts),
    Effect.forever(Effect.andThen(TestClock.adjust("5 seconds"), TestClock.withLive(Effect.sleep(20))))
  )

describe("TLS and token files that change while a server runs", () => {
  it.effect("are reloaded after a few seconds, and a renewed certificate is used for incoming and outgoing connections", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { cluster, given, write } = yield* set
        const { follow, tls } = yield* Security.open(cluster, given)
        const listening: Array<unknown> = []
        tls?.onRenewed((options) => void listening.push(options.cert))
        yield* Effect.forkScoped(follow)
        const before = tls?.context()
        const renewed = Certificate.issue(authority(), ["n1"], 60, Date.now())
        write("crt", renewed.certificate)
        write("key", renewed.key)
        yield* checkedLine(lines, "the certificates were read again")
        assert.notStrictEqual(tls?.context(), before)
        assert.deepStrictEqual(listening, [renewed.certificate])
        assert.strictEqual(tls?.options().cert, renewed.certificate)
      })
    ))

  it.effect("are reported once if they are invalid, and the old content stays in force until they are corrected", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { cluster, given, write } = yield* set
        const { follow, tls } = yield* Security.open(cluster, given)
        yield* Effect.forkScoped(follow)
        const before = tls?.context()
        const renewed = Certificate.issue(authority(), ["n1"], 60, Date.now())
        // The state in the middle of a renewal.
        write("crt", renewed.certificate)
        const refused = yield* checkedLine(lines, "cannot reload the certificates")
        assert.strictEqual(refused.level, "Error")
        assert.include(String(refused.annotations["problem"]), "--tls-key")
        assert.strictEqual(tls?.context(), before)
        write("key", renewed.key)
        yield* checkedLine(lines, "the certificates were read again")
        assert.notStrictEqual(tls?.context(), before)
      })
    ))

  it.effect("are reloaded at once on SIGHUP", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { path, write } = yield* set
        const alice = Tokens.create("alice", "read")
        const bob = Tokens.create("bob", "write")
        write("tokens", `${alice.line}\n`)
        const plain = clusterOf("127.0.0.1:7101")
        const { follow, tokens } = yield* Security.open(plain, {
          tokens: path("tokens")
        })
        yield* Effect.forkScoped(follow, { startImmediately: true })
        assert.isDefined(tokens?.grantOf(`Bearer ${alice.token}`))
        write("tokens", `${bob.line}\n`)
        process.emit("SIGHUP", "SIGHUP")
        yield* line(lines, "the tokens were read again")
        assert.isUndefined(tokens?.grantOf(`Bearer ${alice.token}`))
        assert.strictEqual(tokens?.grantOf(`Bearer ${bob.token}`)?.role, "write")
      })
    ))

  it.effect.each(
    [
      ["has lost its last right", Tokens.create("shop", "write", { only: ["shop/"] }), / write:shop\/$/, ""],
      ["has a prefix beside its star", Tokens.create("shop", "write"), /$/, " write:shop/"],
      ["is replaced by a mistyped one", Tokens.create("shop", "write"), /^.*$/, "other writ"],
      ["limits the role admin", Tokens.create("shop", "admin"), /$/, " write:shop/"]
    ] as const
  )(
    "revoke a token at a reload, and stop a start, if its line %s",
    ([, shop, from, to]) =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { path, write } = yield* set
          const root = Tokens.create("root", "admin")
          write("tokens", `${root.line}\n${shop.line}\n`)
          const open = Security.open(clusterOf("127.0.0.1:7101"), { tokens: path("tokens") })
          const { follow, tokens } = yield* open
          const before = tokens?.grants() ?? []
          yield* Effect.forkScoped(follow, { startImmediately: true })
          write("tokens", `${root.line}\n${shop.line.replace(from, to)}\n`)
          process.emit("SIGHUP", "SIGHUP")
          const { text } = yield* line(
            lines,
            "an invalid line of the tokens",
            "cannot reload",
            "the tokens were read again"
          )
          assert.include(text, "an invalid line of the tokens is ignored")
          yield* line(lines, "the tokens were read again")
          assert.deepStrictEqual(before.map((grant) => grant.isRevoked()), [false, true])
          assert.isUndefined(tokens?.grantOf(`Bearer ${shop.token}`))
          assert.include((yield* refusalOf(open)).message, "line 2: ")
        })
      )
  )

  it.effect("are not confused with a token or its line, and the error quotes neither", () =>
    Effect.gen(function*() {
      const { path, write } = yield* set
      const shop = Tokens.create("shop", "write")
      write("tokens", `${shop.token}\n`)
      for (
        const [tokens, says] of [
          [shop.token, "the path"],
          [shop.line, "the path"],
          [path("tokens"), "a client's token"]
        ] as const
      ) {
        const { message } = yield* Effect.flip(Security.open(clusterOf("127.0.0.1:7101"), { tokens }))
        assert.include(message, says)
        assert.notMatch(message, /titan_\S{43}|sha256:[0-9a-f]/)
      }
    }))

  it.effect("do not put an expired certificate in force, and cause a daily warning before the current one expires", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const nowMs = Math.floor(Date.now() / 1000) * 1000
        yield* TestClock.setTime(nowMs)
        const { cluster, given, write } = yield* set
        const first = Certificate.issue(authority(), ["n1"], 40, nowMs)
        write("crt", first.certificate)
        write("key", first.key)
        const { follow, tls } = yield* Security.open(cluster, given)
        assert.strictEqual((yield* line(lines, "this server's certificate is valid until")).level, "Info")
        yield* Effect.forkScoped(follow)
        for (const days of [29, 28]) {
          yield* TestClock.setTime(nowMs + (39.5 - days) * 86_400_000)
          const warning = yield* checkedLine(lines, `this server's certificate expires in ${days} days`)
          assert.strictEqual(warning.level, "Warn")
        }
        const before = tls?.context()
        const old = Certificate.issue(authority(), ["n1"], 5, nowMs)
        write("crt", old.certificate)
        write("key", old.key)
        const refused = yield* checkedLine(lines, "cannot reload the certificates", "the certificates were read again")
        assert.include(refused.text, "the old ones stay in force")
        assert.include(String(refused.annotations["problem"]), "it expired on")
        assert.strictEqual(tls?.context(), before)
        yield* TestClock.setTime(nowMs + 41 * 86_400_000)
        assert.strictEqual((yield* checkedLine(lines, "this server's certificate expired on")).level, "Error")
        yield* TestClock.setTime(nowMs + 3640 * 86_400_000)
        assert.strictEqual((yield* checkedLine(lines, "the CA of this server's certificate expires in")).level, "Warn")
      })
    ))
})
