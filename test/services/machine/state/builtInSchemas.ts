/** Lists every export of Effect's `Schema`, so that a test notices a new one. */
import type * as DateTime from "effect/DateTime"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import type { AnySchema } from "../generatedStates.ts"
import { timeAt } from "./builtInValues.ts"

const words = (text: string): ReadonlyArray<string> => text.trim().split(/\s+/)

/** Snapshots keep every value of these schemas. */
export const exact = words(`
  BigDecimal BigInt BigIntFromString Boolean BooleanFromBit BooleanLiterals ByteSize ByteSizeFromBigInt
  ByteSizeFromNumber ByteSizeFromString Char Cookies Date DateFromMillis DateFromString DateTimeUtc
  DateTimeUtcFromMillis DateTimeZoned DnsARecord DnsAaaaRecord DnsCaaRecord DnsCnameRecord DnsMxRecord
  DnsNaptrRecord DnsNsRecord DnsPtrRecord DnsRecord DnsRecordType DnsSoaRecord DnsSrvRecord DnsTlsaRecord
  DnsTxtRecord DomainName DomainNameFromString Duration DurationFromString FalseLiterals Finite
  FiniteFromString Headers HostFromString HostPortFromString InetAddressFromString Int IpAddressFromString
  IpInterfaceFromString IpLinkLocalAddressFromString IpLoopbackAddressFromString
  IpMulticastAddressFromString IpNetworkFromString IpUnicastAddressFromString IpUnspecifiedAddressFromString
  Ipv4AddressFromString Ipv4BroadcastAddressFromString Ipv4InterfaceFromString Ipv4NetworkFromString
  Ipv4PrivateAddressFromString Ipv6AddressFromString Ipv6InterfaceFromString Ipv6NetworkFromString
  Ipv6UniqueLocalAddressFromString Json JsonObject MacAddressFromString MacBroadcastAddressFromString
  MacLocallyAdministeredAddressFromString MacMulticastAddressFromString MacUnicastAddressFromString
  MacUniversallyAdministeredAddressFromString MutableJson Natural NonEmptyString Null Number
  NumberFromString Port Rational RationalFromString RegExp RetryAfter ScopedIpv6Literal
  ScopedIpv6LiteralFromString SemVer SemVerFromString SemVerRange SemVerRangeFromString String
  StringForLiteralAutocomplete StringFromUriComponent Symbol TimeZoneNamed TimeZoneNamedFromString
  TimeZoneOffset Trim Trimmed TrueLiterals URL URLFromString URLSearchParams Uint8Array Uint8ArrayFromBase64
  Uint8ArrayFromBase64Url Uint8ArrayFromHex Undefined UnixPathAddressFromString UrlParams
`)

/** Effect's encoding changes some values of these schemas (`PreciseValues.ts`). */
export const lossy = words(`
  Any BigDecimalFromString DateTimeUtcFromDate DateTimeUtcFromHttpDate DateTimeUtcFromString
  DateTimeZonedFromString Defect DurationFromIsoString DurationFromMillis DurationFromNanos ErrorInstance
  JsonFromUrlParamsField LinkHeaderFromString ObjectKeyword RecordFromCookies RecordFromUrlParams
  RetryAfterFromString StringFromBase64 StringFromBase64Url StringFromHex TimeZone TimeZoneFromString
  Unknown UnknownFromJsonString Void
`)

/** No state machine can be made with these schemas. */
export const refused = words(`
  Cookie Host HostPort InetAddress InetAddressV4 InetAddressV6 IpAddress IpInterface IpLinkLocalAddress
  IpLoopbackAddress IpMulticastAddress IpNetwork IpUnicastAddress IpUnspecifiedAddress Ipv4Address
  Ipv4BroadcastAddress Ipv4Interface Ipv4Network Ipv4PrivateAddress Ipv6Address Ipv6Interface Ipv6Network
  Ipv6UniqueLocalAddress MacAddress MacBroadcastAddress MacLocallyAdministeredAddress MacMulticastAddress
  MacUnicastAddress MacUniversallyAdministeredAddress PropertyKey SocketAddress
  StandardSchemaV1FailureResult UnixPathAddress
`)

/** These schemas have no value, or only an asynchronous encoding. */
export const special = words("Never File FormData")

/** These functions use or modify a schema, or leave its encoding to the program. */
export const tools = words(`
  SchemaError annotate annotateEncoded annotateKey asserts brand catchDecoding catchDecodingWithContext
  catchEncoding catchEncodingWithContext check declare declareConstructor extendTo fieldsAssign flip
  fromBrand fromFormData fromJsonString fromURLSearchParams instanceOf is link linkDecoding make
  makeClassTrusted makeFilter makeFilterGroup middlewareDecoding middlewareEncoding mutable mutableKey
  optional optionalKey overrideToCodecIso overrideToEquivalence overrideToFormatter readonlyKey refine
  required requiredKey resolveAnnotations resolveAnnotationsKey revealBottom revealCodec suspend tag
  tagDefaultOmit toCodecArrayFromSingle toCodecGoJson toCodecIso toCodecJson toCodecStringTree
  toDifferJsonPatch toEncoded toEncoderXml toEquivalence toFormatter toIso toIsoFocus toIsoSource
  toJsonSchemaDocument toRepresentation toStandardJSONSchemaV1 toStandardSchemaV1 toTaggedUnion toType
  withArrayLengthConstraints withConstructorDefault withDecodingDefault withDecodingDefaultKey
  withDecodingDefaultType withDecodingDefaultTypeKey
`)

/** Each also has constructors that end with `FromBytes` or `FromFormat`. */
export const keys = words(`
  AeadKey CipherKey KeyAgreementPrivateKey KeyAgreementPublicKey KeyWrapKey KeyWrapPrivateKey
  KeyWrapPublicKey MacKey SignaturePrivateKey SignaturePublicKey
`)

const { Int, String: Text, Struct } = Schema

/** Generates awkward times, so that every container gets them. */
const at = Schema.DateTimeUtc.annotate({
  toCodecArbitrary: () =>
    Schema.link<DateTime.Utc>()(
      Int,
      SchemaTransformation.transform({ decode: (n) => timeAt(n / 3), encode: (time) => time.epochMilliseconds * 3 })
    )
})

class Plain extends Schema.Class<Plain>("Plain")({ at }) {}
class Tagged extends Schema.TaggedClass<Tagged>()("Tagged", { at }) {}
class Failure extends Schema.Error<Failure>("Failure")({ at }) {}
class TaggedFailure extends Schema.TaggedError<TaggedFailure>()("TaggedFailure", { at }) {}

/** One schema for each constructor. */
export const constructed: Readonly<Record<string, AnySchema>> = {
  Array: Schema.Array(at),
  ArrayEnsure: Schema.ArrayEnsure(at),
  Cause: Schema.Cause(at, Text),
  CauseReason: Schema.CauseReason(at, Text),
  Chunk: Schema.Chunk(at),
  Class: Plain,
  Defect: Schema.Defect(),
  Enum: Schema.Enum({ A: 0, B: "b" }),
  Error: Failure,
  ErrorInstance: Schema.ErrorInstance(),
  Exit: Schema.Exit(at, at, Text),
  Graph: Schema.Graph("directed", at, Int),
  HashMap: Schema.HashMap(Text, at),
  HashSet: Schema.HashSet(at),
  JsonFromUrlParamsField: Schema.JsonFromUrlParamsField("a"),
  Literal: Schema.Literal(1n),
  Literals: Schema.Literals(["a", 1, true]),
  NonEmptyArray: Schema.NonEmptyArray(at),
  NullOr: Schema.NullOr(at),
  NullishOr: Schema.NullishOr(at),
  Opaque: Schema.Opaque<object>()(Struct({ at })),
  Option: Schema.Option(at),
  OptionFromNullOr: Schema.OptionFromNullOr(at),
  OptionFromNullishOr: Schema.OptionFromNullishOr(at),
  OptionFromOptional: Struct({ at: Schema.OptionFromOptional(at) }),
  OptionFromOptionalKey: Struct({ at: Schema.OptionFromOptionalKey(at) }),
  OptionFromOptionalNullOr: Struct({ at: Schema.OptionFromOptionalNullOr(at) }),
  OptionFromUndefinedOr: Schema.OptionFromUndefinedOr(at),
  ReadonlyMap: Schema.ReadonlyMap(at, at),
  ReadonlySet: Schema.ReadonlySet(at),
  Record: Schema.Record(Text, at),
  Redacted: Schema.Redacted(at),
  RedactedFromValue: Schema.RedactedFromValue(at),
  Result: Schema.Result(at, at),
  Struct: Struct({ at, maybe: Schema.optional(at) }),
  StructWithRest: Schema.StructWithRest(Struct({ at }), [Schema.Record(Text, at)]),
  TaggedClass: Tagged,
  TaggedError: TaggedFailure,
  TaggedStruct: Schema.TaggedStruct("A", { at }),
  TaggedUnion: Schema.TaggedUnion({ A: { at }, B: {} }),
  TemplateLiteral: Schema.TemplateLiteral(["a", Text]),
  TemplateLiteralParser: Schema.TemplateLiteralParser(["a", Text]),
  Tree: Schema.Tree(Text),
  Tuple: Schema.Tuple([at, Text]),
  TupleWithRest: Schema.TupleWithRest(Schema.Tuple([Text]), [at]),
  UndefinedOr: Schema.UndefinedOr(at),
  Union: Schema.Union([at, Text]),
  UniqueArray: Schema.UniqueArray(at),
  UniqueSymbol: Schema.UniqueSymbol(Symbol.for("a"))
}

export const schemaOf = (name: string): AnySchema => constructed[name] ?? Reflect.get(Schema, name)
