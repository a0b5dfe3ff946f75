/** Formats the manual's tables of permissions from the outcomes of trying each call with each verb. */
import { expect } from 'chai';
import { PERMISSION_VERBS, type PermissionVerb } from '../../../protocol/schema/primitives/permissions.js';
import { formatMarkdownTable } from '../report.js';
import { readGeneratedPage, replaceSection } from './doc-pages.js';

const PAGE = 'node/docs/permissions.md';

export const VERBS = Object.keys(PERMISSION_VERBS) as PermissionVerb[];

/** Returns the widest permission of a verb, in the syntax of the CLI. */
export function widestPermissionOf(verb: PermissionVerb): string {
  const kinds: readonly string[] = PERMISSION_VERBS[verb].kinds;
  return kinds.length === 0 ? verb : `${verb} ${kinds.includes('all') ? 'all' : 'queue=*'}`;
}

/** A call's label, and the verbs that allow it. */
export type Outcome = readonly [label: string, verbs: readonly PermissionVerb[]];

/** Names only the narrowest verbs, because `operate` includes all others, and `write` those that apply to names. */
function describeVerbs(verbs: readonly PermissionVerb[]): string {
  if (verbs.length === VERBS.length) return 'Any user';
  const narrow = verbs.filter((verb) => verb !== 'operate' && verb !== 'write');
  return (narrow.length > 0 ? narrow : verbs.slice(0, 1)).map((verb) => `\`${verb}\``).join(', ');
}

/** Fails unless the page has the table of these outcomes. UPDATE=1 writes it. */
export function expectPermissionTable(section: string, title: string, outcomes: readonly Outcome[]): void {
  for (const [label, verbs] of outcomes) {
    expect(verbs, label).to.include('operate');
    if (verbs.some((verb) => PERMISSION_VERBS[verb].kinds.length > 0)) expect(verbs, label).to.include('write');
  }
  const rows = [...Map.groupBy(outcomes, ([, verbs]) => describeVerbs(verbs))]
    .map(([verbs, group]) => [verbs, [...new Set(group.map(([label]) => `\`${label}\``))].join(', ')])
    .sort(([a = ''], [b = '']) => (a < b ? -1 : 1));
  const table = formatMarkdownTable(['Any one of', title], rows);
  const page = readGeneratedPage(PAGE, section, table);
  expect(page, `${PAGE} is outdated; run \`npm run golden\``).to.equal(replaceSection(page, section, table));
}
