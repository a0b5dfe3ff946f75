/** Partial fakes and patches whose members the compiler checks, so that a renamed member cannot go unnoticed. */

/** Some members of `T`. An optional member can be `undefined`, which lets the code under test find it absent. */
type StubMembers<T> = { [K in keyof T]?: T[K] | (undefined extends T[K] ? undefined : never) };

/**
 * Returns a `T` that has only the given members. `T` is usually inferred from where the stub is used, so stubs can be
 * nested. Reading any other member throws, because `undefined` would silently select a branch of the code under test.
 */
export function stub<T extends object>(members: NoInfer<StubMembers<T>> = {}): T {
  return new Proxy(members, {
    get(target, name) {
      // `await` reads `then`, and the runtime and assertions read symbols.
      if (name in target || name === 'then' || typeof name === 'symbol') return Reflect.get(target, name);
      throw new Error(`the stub has no member ${name}, only: ${Object.keys(target).join(', ')}`);
    },
  }) as T;
}

/** Replaces members of `target`, even read-only ones. Unlike `Object.assign`, it accepts only existing members. */
export function patch<T extends object>(target: T, members: NoInfer<Partial<T>>): T {
  return Object.assign(target, members);
}
