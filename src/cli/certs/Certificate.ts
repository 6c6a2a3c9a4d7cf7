/**
 * Creates X.509 v3 certificates (RFC 5280) for clusters that have no other CA: ECDSA with P-256 and
 * SHA-256. Node can read certificates but not create them. Titan has this small module instead of a
 * general library, which would add some twenty packages (decisions/who-may-talk.md).
 */
import * as NetAddress from "effect/net/NetAddress"
import {
  createHash,
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate
} from "node:crypto"
import { isIP } from "node:net"
import * as Der from "./Der.ts"

/** A certificate and its key, as PEM. */
export interface Pair {
  readonly certificate: string
  readonly key: string
}

const dayMs = 86_400_000
/** Certificates are valid from an hour ago, because clocks differ. */
const beforeMs = 3_600_000

const { objectIdentifier: oid } = Der
const ecdsaWithSha256 = Der.sequence(oid("1.2.840.10045.4.3.2"))

const distinguishedName = (commonName: string): Uint8Array =>
  Der.sequence(Der.set(Der.sequence(oid("2.5.4.3"), Der.utf8String(commonName))))

const hashKey = (publicKey: KeyObject): Uint8Array =>
  createHash("sha256").update(publicKey.export({ type: "spki", format: "der" })).digest().subarray(0, 20)

const extension = (id: string, isCritical: boolean, content: Uint8Array): Uint8Array =>
  Der.sequence(oid(id), ...(isCritical ? [Der.yes] : []), Der.octetString(content))

/** Returns the 4 bytes of an IPv4 address or the 16 of an IPv6 address. */
const addressBytes = (address: string): Uint8Array => {
  const ip = NetAddress.ipFromStringUnsafe(address)
  return Uint8Array.from(NetAddress.isIpv4Address(ip) ? NetAddress.ipv4ToOctets(ip) : NetAddress.ipv6ToOctets(ip))
}

const alternativeName = (name: string): Uint8Array =>
  isIP(name) === 0 ? Der.implicit(2, Buffer.from(name, "latin1")) : Der.implicit(7, addressBytes(name))

const constraints = (content: Uint8Array): Uint8Array => extension("2.5.29.19", true, content)
const keyUsage = (bits: number, unused: number): Uint8Array =>
  extension("2.5.29.15", true, Der.bitString(Uint8Array.of(bits), unused))

/** The extensions of a CA's certificate: it may issue server certificates, but no further CAs. */
const authorityExtensions = [constraints(Der.sequence(Der.yes, Der.integer(0))), keyUsage(0b110, 1)]

/**
 * The extensions of a server's certificate. They allow its use as both a TLS server and a TLS
 * client, because a server also opens connections.
 */
const serverExtensions = (names: ReadonlyArray<string>): ReadonlyArray<Uint8Array> => [
  constraints(Der.sequence()),
  keyUsage(0x80, 7),
  extension("2.5.29.37", false, Der.sequence(oid("1.3.6.1.5.5.7.3.1"), oid("1.3.6.1.5.5.7.3.2"))),
  extension("2.5.29.17", false, Der.sequence(...names.map(alternativeName)))
]

interface Issuer {
  readonly commonName: string
  readonly publicKey: KeyObject
  readonly privateKey: KeyObject
}

const pem = (der: Uint8Array): string =>
  `-----BEGIN CERTIFICATE-----\n${
    Buffer.from(der).toString("base64").replace(/.{64}(?=.)/g, "$&\n")
  }\n-----END CERTIFICATE-----\n`

const signed = (
  subject: { readonly commonName: string; readonly publicKey: KeyObject },
  issuer: Issuer,
  { days, extensions, nowMs }: {
    readonly days: number
    readonly extensions: ReadonlyArray<Uint8Array>
    readonly nowMs: number
  }
): string => {
  const [first = 0, ...serial] = randomBytes(16)
  const body = Der.sequence(
    Der.explicit(0, Der.integer(2)),
    Der.integer((first & 0x7f) | 0x40, ...serial),
    ecdsaWithSha256,
    distinguishedName(issuer.commonName),
    Der.sequence(Der.time(new Date(nowMs - beforeMs)), Der.time(new Date(nowMs + days * dayMs))),
    distinguishedName(subject.commonName),
    subject.publicKey.export({ type: "spki", format: "der" }),
    Der.explicit(
      3,
      Der.sequence(
        ...extensions,
        extension("2.5.29.14", false, Der.octetString(hashKey(subject.publicKey))),
        extension("2.5.29.35", false, Der.sequence(Der.implicit(0, hashKey(issuer.publicKey))))
      )
    )
  )
  return pem(Der.sequence(body, ecdsaWithSha256, Der.bitString(sign("sha256", body, issuer.privateKey))))
}

const newKey = () => generateKeyPairSync("ec", { namedCurve: "P-256" })

const keyPem = (key: KeyObject): string => key.export({ type: "pkcs8", format: "pem" }).toString()

const authorityDays = 3650

/** Creates a CA. */
export const authority = (commonName: string, nowMs: number): Pair => {
  const { privateKey, publicKey } = newKey()
  const issuer = { commonName, publicKey, privateKey }
  const certificate = signed(issuer, issuer, { days: authorityDays, extensions: authorityExtensions, nowMs })
  return { certificate, key: keyPem(privateKey) }
}

/**
 * Issues a server certificate for `names`: ids, host names and addresses. The first becomes its
 * subject.
 */
export const issue = (
  ca: Pair,
  names: readonly [string, ...ReadonlyArray<string>],
  days: number,
  nowMs: number
): Pair => {
  const { publicKey, subject } = new X509Certificate(ca.certificate)
  const issuer = { commonName: subject.replace(/^CN=/, ""), publicKey, privateKey: createPrivateKey(ca.key) }
  const own = newKey()
  const extensions = serverExtensions(names)
  const certificate = signed({ commonName: names[0], publicKey: own.publicKey }, issuer, { days, extensions, nowMs })
  return { certificate, key: keyPem(own.privateKey) }
}
