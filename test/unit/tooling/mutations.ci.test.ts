/** Tests that every mutation (a deliberately injected bug) still applies to the source code. */
import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import { MUTATIONS } from '../../mutations/all-mutations.js';
import { checkMutations } from '../../mutations/check.js';
import { isSeed, type Mutation } from '../../mutations/mutation.js';
import { projectRoot, simulatorFiles, withImports } from '../../mutations/project-files.js';
import { listCandidateSeeds, listDefinitionFiles, replaceSeed } from '../../mutations/search.js';
import { findSeeds } from '../../simulation/seeds/seed-search.js';

describe('list of mutations (injected bugs)', () => {
  const root = projectRoot();

  it('gives each mutation a unique kebab-case name', () => {
    const names = MUTATIONS.map(({ name }) => name);
    expect(new Set(names).size).to.equal(names.length);
    for (const name of names) expect(name).to.match(/^[a-z]+(-[a-z]+)*$/);
  });

  it('gives each mutation a one-sentence description and a non-empty `source` field', () => {
    for (const { name, description, source } of MUTATIONS) {
      expect(description, name).to.match(/^\p{Lu}.*\.$/u);
      expect(source, name).to.not.equal('');
    }
  });

  it('contains no two mutations with the same edits', () => {
    const edits = MUTATIONS.map((mutation) => JSON.stringify(mutation.edits));
    const duplicates = MUTATIONS.filter((_, i) => edits.indexOf(edits[i] ?? '') < i).map(({ name }) => name);
    expect(duplicates, 'mutations that repeat an earlier one').to.deep.equal([]);
  });

  it('changes at least one file in each mutation, and only files that the simulator or its test imports', () => {
    const files = new Set(simulatorFiles(root));
    for (const { name, edits, caughtBy } of MUTATIONS) {
      expect(edits, name).to.not.have.length(0);
      for (const { file, before, after } of edits) {
        const isImported = files.has(file) || (!isSeed(caughtBy) && withImports(root, [caughtBy.file]).includes(file));
        expect(isImported, `${name}: ${file} is imported`).to.equal(true);
        expect(after, name).to.not.equal(before);
      }
    }
  });

  it('has only mutations that apply, compile and name an existing test', () => {
    const problems = checkMutations(root, MUTATIONS);
    expect(problems, `\n${problems.join('\n')}\n`).to.have.length(0);
  });
});

describe('checkMutations', () => {
  const root = projectRoot();
  // The file must import no test code, for which dist/ has no declarations.
  const file = 'test/support/report.ts';
  const before = ".join('\\n')";
  const mutation = (name: string, fields: Partial<Mutation>) => ({
    name,
    description: '',
    source: '',
    edits: [],
    caughtBy: { workload: 'queue', seed: 1 } as const,
    ...fields,
  });

  it('reports a mutation that does not compile, and not a valid mutation of the same file', () => {
    const problems = checkMutations(root, [
      mutation('valid', { edits: [{ file, before, after: '.join()' }] }),
      mutation('wrong-type', { edits: [{ file, before, after: '.length > 1' }] }),
    ]);
    expect(problems).to.deep.equal([
      `wrong-type: does not compile: ${file}: error TS2322: Type 'boolean' is not assignable to type 'string'.`,
    ]);
  });

  it('reports a mutation whose text or file does not exist', () => {
    const [text, path] = checkMutations(root, [
      mutation('no-text', { edits: [{ file, before: 'removed code', after: '' }] }),
      mutation('no-file', { edits: [{ file: 'removed.ts', before, after: '' }] }),
    ]);
    expect(text).to.match(/^no-text: does not apply: .*removed code$/);
    expect(path).to.match(/^no-file: does not apply: .*removed\.ts/);
  });

  it('reports a mutation that names a test which does not exist', () => {
    const problems = checkMutations(root, [
      mutation('no-title', { caughtBy: { file, title: 'removed' } }),
      mutation('no-file', { caughtBy: { file: 'removed.test.ts', title: 'removed' } }),
    ]);
    expect(problems).to.deep.equal([
      `no-title: ${file} has 0 tests titled 'removed', expected 1`,
      "no-file: removed.test.ts has 0 tests titled 'removed', expected 1",
    ]);
  });
});

describe('the search for a seed that catches a mutation', () => {
  it('tries the seeds that catch other mutations of the workload first', () => {
    const detectors = [
      ...[900, 2, 900].map((seed) => ({ workload: 'locks', seed }) as const),
      { workload: 'queue', seed: 3 } as const,
    ];
    expect(listCandidateSeeds('locks', detectors, 4)).to.deep.equal([900, 2, ...findSeeds('locks', 2)]);
  });

  it('can rewrite the seed of each mutation in its definition, and changes no other line', () => {
    const text = listDefinitionFiles(projectRoot())
      .map((path) => readFileSync(path, 'utf8'))
      .join('');
    const lines = text.split('\n');
    for (const { name, caughtBy } of MUTATIONS) {
      if (!isSeed(caughtBy)) continue;
      const start = lines.indexOf(`    name: '${name}',`);
      const index = lines.findIndex((line, i) => i > start && line.startsWith('    caughtBy: '));
      const expected = lines.with(index, `    caughtBy: { workload: '${caughtBy.workload}', seed: 0 },`);
      expect(replaceSeed(text, name, 0) === expected.join('\n'), name).to.equal(true);
    }
  });
});
