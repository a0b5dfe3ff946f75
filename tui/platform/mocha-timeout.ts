/** Finds out whether mocha has abandoned the hook or test that is running. Does not load mocha. */

interface MochaSuite {
  readonly parent?: MochaSuite;
  readonly suites: MochaSuite[];
  /** `runnable()` returns the suite's hook or test that started last. */
  readonly ctx: { runnable(): { readonly timedOut: boolean } | undefined };
}

/** For each interface of mocha: a global that no other test runner defines, and the global that defines a suite. */
const INTERFACES = [
  { marker: 'xspecify', defineSuite: 'describe' },
  { marker: 'suiteSetup', defineSuite: 'suite' },
];

/** Returns a predicate: has the hook or test that is running now timed out since? It is always false outside mocha. */
export function watchMochaTimeout(): () => boolean {
  const root = findRootSuite();
  const runnables = root === undefined ? [] : listSuites(root).map(({ ctx }) => ctx.runnable());
  const candidates = runnables.filter((runnable) => runnable?.timedOut === false);
  return () => candidates.some((runnable) => runnable?.timedOut);
}

/** Mocha has no global for its root suite, but makes it the parent of a suite that is defined during the run. */
function findRootSuite(): MochaSuite | undefined {
  const names = INTERFACES.find(({ marker }) => marker in globalThis);
  if (names === undefined) return undefined;
  const probe: MochaSuite | undefined = Reflect.get(globalThis, names.defineSuite)?.('', () => {});
  probe?.parent?.suites.pop();
  return probe?.parent;
}

function listSuites(suite: MochaSuite): MochaSuite[] {
  return [suite, ...suite.suites.flatMap(listSuites)];
}
