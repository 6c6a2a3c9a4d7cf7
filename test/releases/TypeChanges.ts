/**
 * Finds the changes of types that keep a program of a release from compiling.
 *
 * The compiler can't answer this by itself: it takes two copies of a class with private fields for
 * different types, and accepts a type that has lost an optional field. So this module walks both
 * types, and asks the compiler only about their leaves.
 */
import {
  type Checker,
  ObjectFlags,
  type Signature,
  SignatureKind,
  type Symbol,
  SymbolFlags,
  type Type,
  TypeFlags
} from "typescript/sync"

/** "in": the program makes the value, and Titan takes it. "out": the other way round. */
type Flow = "in" | "out"

interface Place {
  /** The nearest type or export with a name, and the way from there. */
  readonly path: string
  readonly flow: Flow
}

interface Field {
  readonly type: Type | undefined
  readonly isOptional: boolean
}

const inside = ({ flow, path }: Place, step: string): Place => ({ flow, path: path + step })

const isOptional = ({ flags }: Symbol): boolean => (flags & SymbolFlags.Optional) !== 0

const isOfLibrary = (symbol: Symbol | undefined): boolean => symbol?.declarations[0]?.path.endsWith(".d.ts") === true

/** Members from Effect that hold Titan's types: a tag, and the key and interface of a service. */
const telling = new Set(["_tag", "key", "Service"])

const isStructure = (type: Type): boolean => type.isObjectType() || type.isIntersectionType()

/** These depend on the caller's own types, so the two versions can't be compared. */
const isGeneric = ({ flags }: Type): boolean => (flags & TypeFlags.InstantiableNonPrimitive) !== 0

const membersOf = (type: Type): ReadonlyArray<Type> =>
  type.isUnionType() ? type.getTypes() : (type.flags & TypeFlags.Never) === 0 ? [type] : []

/** Returns the module and name of a type of Titan, such as `Swarm.Overrides`. */
const nameOf = (type: Type): string | undefined => {
  const symbol = [type.getAliasSymbol(), type.getSymbol()].find((one) => one && !isOfLibrary(one))
  const file = /(\w+)\.ts$/.exec(symbol?.declarations[0]?.path ?? "")?.[1]
  return symbol === undefined || symbol.name.startsWith("__") ? undefined : `${file}.${symbol.name}`
}

export class TypeChanges {
  readonly found: Set<string> = new Set()
  readonly #checker: Checker
  readonly #madeByTitan: ReadonlySet<string>
  readonly #seen = new Set<string>()
  readonly #fields = new Map<Type, ReadonlyMap<string, Field>>()

  /** `madeByTitan` names the types that programs only pass on, which may gain required fields. */
  constructor(checker: Checker, madeByTitan: ReadonlySet<string>) {
    this.#checker = checker
    this.#madeByTitan = madeByTitan
  }

  /** Compares the exports of two modules. Programs both make and read values of exported types. */
  modules(released: Symbol, current: Symbol, path: string): void {
    const checker = this.#checker
    const resolved = (one: Symbol) => one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one
    const exported = new Map(checker.getExportsOfModule(current).map((one) => [one.name, one]))
    for (const one of checker.getExportsOfModule(released)) {
      const name = `${path}.${one.name}`
      const same = exported.get(one.name)
      if (same === undefined) this.found.add(`${name} is gone`)
      else this.#exports(resolved(one), resolved(same), name)
    }
  }

  #exports(old: Symbol, now: Symbol, path: string): void {
    if (old.flags & SymbolFlags.ValueModule) return this.modules(old, now, path)
    if (old.flags & SymbolFlags.Value) this.#symbols(old, now, { path, flow: "out" })
    if ((old.flags & SymbolFlags.Type) === 0) return
    const was = this.#checker.getDeclaredTypeOfSymbol(old)
    const is = this.#checker.getDeclaredTypeOfSymbol(now)
    for (const flow of ["in", "out"] as const) this.#types(was, is, { path, flow })
  }

  #symbols(old: Symbol, now: Symbol, place: Place): void {
    const [was, is] = this.#checker.getTypeOfSymbol([old, now])
    this.#types(was, is, place)
  }

  #types(old: Type | undefined, now: Type | undefined, place: Place): void {
    if (old === undefined || now === undefined || old === now || isGeneric(old) || isGeneric(now)) return
    if (now.isErrorType()) return void this.found.add(`${place.path} is gone`)
    const pair = `${old.id} ${now.id} ${place.flow}`
    if (this.#seen.has(pair)) return
    const name = nameOf(now)
    if (name !== undefined || isStructure(now)) this.#seen.add(pair)
    if (place.flow === "in" && (this.#madeByTitan.has(name ?? "") || this.#isInstance(now))) return
    const here = { ...place, path: name ?? place.path }
    if (isStructure(old) && isStructure(now)) this.#structures(old, now, here)
    else this.#unions(old, now, here)
  }

  /** Programs call the constructor of a class. Only for a service, they write the value. */
  #isInstance(type: Type): boolean {
    return type.isClassOrInterface() && (type.objectFlags & ObjectFlags.Class) !== 0
      && !this.#fieldsOf(type).has("Service")
  }

  /** Titan may add kinds of errors, events and messages to a union, but takes all that it took. */
  #unions(old: Type, now: Type, place: Place): void {
    const checker = this.#checker
    const [given, taken] = place.flow === "in" ? [old, now] : [now, old]
    for (const member of membersOf(given)) {
      const twin = isStructure(member) ? this.#nearest(member, membersOf(taken).filter(isStructure)) : undefined
      if (twin !== undefined) {
        this.#types(...place.flow === "in" ? [member, twin] as const : [twin, member] as const, place)
      } else if (!isGeneric(member) && !checker.isTypeAssignableTo(member, taken)) {
        const isNewKind = place.flow === "out" && membersOf(old).some(({ flags }) => flags === member.flags)
        const how = place.flow === "in" ? "no longer takes" : "can now be"
        if (!isNewKind) this.found.add(`${place.path} ${how} ${checker.typeToString(member)}`)
      }
    }
  }

  /** Returns the member of a union that has no other tag, and the most fields in common. */
  #nearest(type: Type, others: ReadonlyArray<Type>): Type | undefined {
    const own = this.#fieldsOf(type)
    const fits = (other: Type): boolean =>
      [...this.#fieldsOf(other)].every(([name, { type: theirs }]) => {
        const ours = own.get(name)?.type
        return !ours?.isLiteralType() || !theirs?.isLiteralType() || ours.value === theirs.value
      })
    const likeness = (other: Type): number => {
      const names = [...this.#fieldsOf(other).keys()]
      return 3 * names.filter((name) => own.has(name)).length - names.length
    }
    const isSameClass = (other: Type) =>
      this.#libraryOf(other) === this.#libraryOf(type) && this.#isCallable(other) === this.#isCallable(type)
    return others.filter((other) => isSameClass(other) && fits(other)).toSorted((a, b) => likeness(b) - likeness(a))[0]
  }

  #isCallable(type: Type): boolean {
    return this.#checker.getSignaturesOfType(type, SignatureKind.Call).length > 0
  }

  /** Returns the symbol of a type such as `Array` or `Effect`. */
  #libraryOf(type: Type): Symbol | undefined {
    const symbol = type.isTypeReference() ? type.getSymbol() : undefined
    return isOfLibrary(symbol) ? symbol : undefined
  }

  /**
   * Leaves out private fields, internal ones, which the package does not declare, and the members
   * that Effect and the language add.
   */
  #fieldsOf(type: Type): ReadonlyMap<string, Field> {
    const known = this.#fields.get(type)
    if (known !== undefined) return known
    const symbols = this.#libraryOf(type) ? [] : this.#checker.getPropertiesOfType(type)
      .filter((one) => telling.has(one.name) || !(/^(?:__)?[#@~]/.test(one.name) || isOfLibrary(one)))
      .filter((one) => !this.#checker.getJsDocTagsOfSymbol(one).some(({ name }) => name === "internal"))
    const types = symbols.length === 0 ? [] : this.#checker.getTypeOfSymbol(symbols)
    const fields = new Map(symbols.map((one, i) => [one.name, { type: types[i], isOptional: isOptional(one) }]))
    this.#fields.set(type, fields)
    return fields
  }

  #structures(old: Type, now: Type, place: Place): void {
    const checker = this.#checker
    const isOfSame = old.isTypeReference() && now.isTypeReference() && old.getTarget() === now.getTarget()
    if (isOfSame) {
      // A schema counts by the type that it describes.
      const [oldType, newType] = [old, now].map((type) => checker.getPropertyOfType(type, "Type"))
      if (oldType && newType) return this.#symbols(oldType, newType, place)
      const later = checker.getTypeArguments(now)
      return checker.getTypeArguments(old).forEach((one, i) => this.#types(one, later[i], place))
    }
    if (this.#libraryOf(old) ?? this.#libraryOf(now)) return this.#leaves(old, now, place)
    const was = this.#fieldsOf(old)
    const is = this.#fieldsOf(now)
    for (const name of was.keys()) if (!is.has(name)) this.found.add(`${place.path}.${name} is gone`)
    for (const [name, field] of is) this.#field(was.get(name), field, inside(place, `.${name}`))
    const [oldIndex, newIndex] = [old, now].map((type) => checker.getIndexInfosOfType(type)[0]?.valueType)
    this.#types(oldIndex, newIndex, inside(place, "[]"))
    for (const kind of [SignatureKind.Call, SignatureKind.Construct]) {
      const later = checker.getSignaturesOfType(now, kind)
      const earlier = checker.getSignaturesOfType(old, kind)
      if (later.length < earlier.length) this.found.add(`${place.path}() is gone`)
      // New overloads come first, because the compiler infers from the last one.
      else earlier.forEach((one, i) => this.#signatures(one, later.at(i - earlier.length), place))
    }
  }

  #leaves(old: Type, now: Type, { flow, path }: Place): void {
    const checker = this.#checker
    if (flow === "in" ? checker.isTypeAssignableTo(old, now) : checker.isTypeAssignableTo(now, old)) return
    this.found.add(`${path} was ${checker.typeToString(old)}, and is ${checker.typeToString(now)}`)
  }

  #field(old: Field | undefined, now: Field, place: Place): void {
    const isNewDuty = place.flow === "in" && (old?.isOptional ?? true) && !now.isOptional
    if (isNewDuty) this.found.add(`${place.path} is now required`)
    else this.#types(old?.type, now.type, place)
  }

  #signatures(old: Signature, now: Signature | undefined, place: Place): void {
    if (now === undefined) return
    const checker = this.#checker
    const flow = place.flow === "in" ? "out" : "in"
    const was = old.getParameters()
    const is = now.getParameters()
    was.forEach((_, i) => {
      const at = { flow, path: `${place.path}(${is[i]?.name ?? i})` } as const
      if (i < is.length) this.#types(checker.getParameterType(old, i), checker.getParameterType(now, i), at)
      else if (!now.hasRestParameter) this.found.add(`${at.path} is gone`)
    })
    // A function of the program may ignore further arguments.
    const asked = flow === "in" ? is.length - Number(now.hasRestParameter) : 0
    for (let i = was.length; i < asked; i++) {
      const type = checker.getParameterType(now, i)
      if (type && checker.isTypeAssignableTo(checker.getUndefinedType(), type)) continue
      this.found.add(`${place.path}(${is[i]?.name}) is now required`)
    }
    this.#types(checker.getReturnTypeOfSignature(old), checker.getReturnTypeOfSignature(now), inside(place, "()"))
  }
}
