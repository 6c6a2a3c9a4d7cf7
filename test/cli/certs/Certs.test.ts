/** Tests the certificates of `titan certs dev` and the tokens of `titan token new`. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createPrivateKey, X509Certificate } from "node:crypto"
import { chmodSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Certificate from "../../../src/cli/certs/Certificate.ts"
import * as Der from "../../../src/cli/certs/Der.ts"
import * as Tls from "../../../src/layers/http/Tls.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Titan from "../titan.ts"

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex")

const read = (text: string): X509Certificate => new X509Certificate(text)

const modeOf = (path: string): string => (statSync(path).mode & 0o777).toString(8)

describe("DER", () => {
  it("matches the bytes that the standard defines", () => {
    assert.strictEqual(hex(Der.objectIdentifier("1.2.840.10045.4.3.2")), "06082a8648ce3d040302")
    assert.strictEqual(hex(Der.objectIdentifier("2.5.29.17")), "0603551d11")
    assert.strictEqual(hex(Der.sequence(Der.integer(2), Der.yes)), "30060201020101ff")
    assert.strictEqual(hex(Der.bitString(Uint8Array.of(0x06), 1)), "03020106")
    assert.strictEqual(hex(Der.octetString(new Uint8Array(0x7f))).slice(0, 4), "047f")
    assert.strictEqual(hex(Der.octetString(new Uint8Array(0x80))).slice(0, 6), "048180")
    assert.strictEqual(hex(Der.octetString(new Uint8Array(0x100))).slice(0, 8), "04820100")
    assert.strictEqual(hex(Der.time(new Date("2049-12-31T23:59:59.123Z"))), `170d${hex(Buffer.from("491231235959Z"))}`)
    assert.strictEqual(hex(Der.time(new Date("2050-01-01T00:00:00Z"))), `180f${hex(Buffer.from("20500101000000Z"))}`)
  })
})

describe("a certificate", () => {
  const nowMs = Date.now()
  const ca = Certificate.authority("a CA", nowMs)

  it("is signed by its CA, matches its key, and is valid for exactly the given names and addresses", () => {
    const addresses = ["127.0.0.1", "::1", "fe80::1:2", "::ffff:1.2.3.4", "2001:db8::", "1:2:3:4:5:6:7:8"]
    const made = Certificate.issue(ca, ["n1", "localhost", "a.example", ...addresses], 30, nowMs)
    const certificate = read(made.certificate)
    const issuer = read(ca.certificate)
    assert.isTrue(certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey))
    assert.isFalse(certificate.ca)
    assert.isTrue(issuer.ca)
    assert.isTrue(certificate.checkPrivateKey(createPrivateKey(made.key)))
    for (const address of addresses) assert.isDefined(certificate.checkIP(address), address)
    assert.isUndefined(certificate.checkIP("1.2.3.4"))
    assert.isDefined(certificate.checkHost("a.example"))
    assert.isUndefined(certificate.checkHost("b.example"))
    assert.deepStrictEqual(certificate.keyUsage, ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"])
    const other = read(Certificate.authority("a CA", nowMs).certificate)
    assert.isFalse(certificate.verify(other.publicKey))
  })

  it("names a server letter for letter: other case, wildcards and the common name do not count", () => {
    const of = (...names: readonly [string, ...ReadonlyArray<string>]) =>
      read(Certificate.issue(ca, names, 1, nowMs).certificate)
    assert.isTrue(Tls.names(of("n1"), "n1"))
    assert.isTrue(Tls.names(of("n_1.a-B"), "n_1.a-B"))
    assert.isTrue(Tls.names(of("other", "n1"), "n1"))
    for (const name of ["N1", "n11", "*", "n2", "127.0.0.1", "x.n1"]) {
      assert.isFalse(Tls.names(of(name), "n1"), name)
    }
    assert.isFalse(Tls.names(of("*.cluster"), "n1.cluster"))
    assert.isFalse(Tls.names(of("a.n1"), ".n1"))
    assert.isFalse(Tls.names(of("127.0.0.1"), "127.0.0.1"))
    assert.isFalse(Tls.names(read(Certificate.authority("n1", nowMs).certificate), "n1"))
  })

  it("is valid from an hour ago, because clocks differ, for the given number of days, even beyond 2049", () => {
    for (const days of [1, 365, 20_000]) {
      const { validFromDate, validToDate } = read(Certificate.issue(ca, ["n1"], days, nowMs).certificate)
      const second = Math.floor(nowMs / 1000)
      assert.strictEqual(validFromDate.getTime() / 1000, second - 3600)
      assert.strictEqual(validToDate.getTime() / 1000, second + days * 86_400)
    }
  })

  it("has a unique, positive serial number", () => {
    const serials = Array.from(
      { length: 20 },
      () => read(Certificate.issue(ca, ["n1"], 1, nowMs).certificate).serialNumber
    )
    assert.strictEqual(new Set(serials).size, 20)
    for (const serial of serials) assert.match(serial, /^[4-7][0-9A-F]{31}$/)
  })

  it("may have a very long list of names", () => {
    const hosts = Array.from({ length: 60 }, (_, i) => `host-${i}.${"x".repeat(40)}.example`)
    const certificate = read(Certificate.issue(ca, ["n1", ...hosts], 1, nowMs).certificate)
    assert.isDefined(certificate.checkHost(hosts[59] ?? ""))
  })
})

describe("titan certs dev", () => {
  it.live("creates a CA and a certificate for each server, readable only by their owner, and explains their use", () =>
    Effect.gen(function*() {
      const cwd = yield* Titan.directory
      const { code, stdout } = yield* Titan.run(["certs", "dev", "--nodes", "2"], { cwd })
      assert.strictEqual(code, 0)
      const directory = join(cwd, "certs")
      assert.deepStrictEqual(readdirSync(directory), ["ca.crt", "ca.key", "n1.crt", "n1.key", "n2.crt", "n2.key"])
      assert.strictEqual(modeOf(directory), "700")
      for (const name of readdirSync(directory)) assert.strictEqual(modeOf(join(directory, name)), "600", name)
      assert.include(stdout, "titan serve --id n1 --tls-cert certs/n1.crt --tls-key certs/n1.key --tls-ca certs/ca.crt")
      const issuer = read(readFileSync(join(directory, "ca.crt"), "utf8"))
      for (const id of ["n1", "n2"]) {
        const certificate = read(readFileSync(join(directory, `${id}.crt`), "utf8"))
        assert.isTrue(certificate.verify(issuer.publicKey) && Tls.names(certificate, id))
        assert.isDefined(certificate.checkHost("localhost"))
        assert.isDefined(certificate.checkIP("::1"))
      }
    }))

  it.live("issues certificates for further servers from the same CA, and overwrites nothing", () =>
    Effect.gen(function*() {
      const cwd = yield* Titan.directory
      const dev = (...args: ReadonlyArray<string>) => Titan.run(["certs", "dev", "--dir", "set", ...args], { cwd })
      yield* dev("--node", "n1")
      const contents = () => readdirSync(join(cwd, "set")).map((name) => readFileSync(join(cwd, "set", name), "utf8"))
      const before = contents()
      const again = yield* dev("--node", "n2", "--node", "n1")
      assert.strictEqual(again.code, 2)
      assert.include(again.stderr, "set/n1.crt, set/n1.key: existing files are not overwritten")
      assert.deepStrictEqual(contents(), before)
      assert.strictEqual((yield* dev("--node", "n2", "--host", "10.0.0.2", "--host", "b.example")).code, 0)
      const added = read(readFileSync(join(cwd, "set", "n2.crt"), "utf8"))
      assert.isTrue(added.verify(read(readFileSync(join(cwd, "set", "ca.crt"), "utf8")).publicKey))
      assert.isDefined(added.checkIP("10.0.0.2"))
      assert.isDefined(added.checkHost("b.example"))
    }))

  it.live("refuses names with which one server could pass for another", () =>
    Effect.gen(function*() {
      const cwd = yield* Titan.directory
      const wrong = [
        [["--host", "n2"], "--host n2: this is the id of a server"],
        [["--node", "localhost"], "--node localhost: an id has"],
        [["--node", "ca"], "--node ca: an id has"],
        [["--node", "10.0.0.4"], "--node 10.0.0.4: an id has"],
        [["--host", "n4", "--host", "n4.example"], "--host n4: a later server may have this id"],
        [["--node", "a/b"], "--node a/b: an id has"],
        [["--host", "a,DNS:n2"], "expected a host name or an IP address"],
        [["--nodes", "0"], "--nodes 0: expected 1 to 99"]
      ] as const
      for (const [args, says] of wrong) {
        const { code, stderr } = yield* Titan.run(["certs", "dev", ...args], { cwd })
        assert.strictEqual(code, 2, stderr)
        assert.include(stderr, says)
      }
      assert.deepStrictEqual(readdirSync(cwd), [])
    }), { tags: "slow", timeout: 60_000 })
})

describe("titan token new", () => {
  it.live(
    "prints a token, and appends its hash to the servers' file, which only its owner can read",
    () =>
      Effect.gen(function*() {
        const cwd = yield* Titan.directory
        const create = (name: string, role: string) =>
          Titan.run(["token", "new", "--name", name, "--role", role, "--tokens", "tokens"], { cwd })
        const alice = yield* create("alice", "write")
        yield* create("bob", "read")
        const path = join(cwd, "tokens")
        const text = readFileSync(path, "utf8")
        const entries = Tokens.parse(text)
        assert(!("problem" in entries))
        assert.deepStrictEqual(entries.map(({ name, role }) => [name, role]), [["alice", "write"], ["bob", "read"]])
        assert.strictEqual(modeOf(path), "600")
        assert.match(alice.stdout, /^titan_[\w-]{43}\n$/)
        assert.strictEqual(new Tokens.Tokens(entries).grantOf(`Bearer ${alice.stdout.trim()}`)?.name, "alice")
        assert.notInclude(text, alice.stdout.trim())
        const twice = yield* create("alice", "admin")
        assert.strictEqual(twice.code, 2)
        assert.include(twice.stderr, "--tokens tokens: alice has a token already; choose another --name")
        assert.strictEqual(twice.stdout, "")
        assert.strictEqual(readFileSync(path, "utf8"), text)
      }),
    60_000
  )

  it.live(
    "starts a new line if the last one is unfinished, and does not change a file that is invalid or that others may read",
    () =>
      Effect.gen(function*() {
        const cwd = yield* Titan.directory
        const path = join(cwd, "tokens")
        writeFileSync(path, "# by hand", { mode: 0o600 })
        yield* Titan.run(["token", "new", "--name", "a", "--role", "read", "--tokens", path], { cwd })
        assert.match(readFileSync(path, "utf8"), /^# by hand\na read sha256:[0-9a-f]{64} read:\*\n$/)
        chmodSync(path, 0o644)
        const wide = yield* Titan.run(["token", "new", "--name", "b", "--role", "read", "--tokens", path], { cwd })
        assert.deepStrictEqual([wide.code, wide.stdout], [2, ""])
        assert.include(wide.stderr, "others may read or change it (mode 0644): chmod 600")
        assert.notInclude(readFileSync(path, "utf8"), "b read")
        chmodSync(path, 0o600)
        writeFileSync(path, "what is this")
        const { code, stderr } = yield* Titan.run(["token", "new", "--name", "b", "--role", "read", "--tokens", path], {
          cwd
        })
        assert.strictEqual(code, 2)
        assert.include(stderr, "line 1: ")
        assert.strictEqual(readFileSync(path, "utf8"), "what is this")
      }),
    60_000
  )
})
