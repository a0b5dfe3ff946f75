/** configs/ tells the settings of a node as the table in protocol/settings.ts has them. UPDATE=1 writes both texts anew. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { CACHE_SETTINGS } from '../../node/cache/settings.js';
import { readConfig } from '../../node/config.js';
import { DEFAULT_RAFT_SETTINGS } from '../../node/raft/types.js';
import { formatQuantity, unitOf } from '../../protocol/quantity.js';
import { ALL_SETTINGS, flagOf, SETTINGS, type Setting, variableOf } from '../../protocol/settings.js';
import { projectRoot } from '../mutations/source.js';
import { pageWith, withPart } from './page.js';

const EXAMPLE = 'configs/node.example.yaml';
/** Of a node whose settings without a default are these. */
const FIRST: Readonly<Record<string, string>> = {
  id: 'n1',
  listen: '10.0.0.11:7101',
  data: '/var/lib/concord',
  peers: '{ n1: "10.0.0.11:7101", n2: "10.0.0.12:7101", n3: "10.0.0.13:7101" }',
  cert: '/etc/concord/cert.pem',
  key: '/etc/concord/key.pem',
  ca: '/etc/concord/ca.pem',
};

function standardOf(name: string, { default: standard, kind }: Setting): string {
  if (standard === undefined) return 'has to be given';
  return typeof standard === 'number' && kind === 'number'
    ? formatQuantity(standard, unitOf(name))
    : String(standard) || '-';
}

function list(): string {
  const rows = ALL_SETTINGS.map(
    ([name, setting]) => `| \`${flagOf(name)}\` | ${standardOf(name, setting)} | ${setting.meaning} |`,
  );
  return ['| Flag | Default | What it says |', '|---|---|---|', ...rows].join('\n');
}

function example(): string {
  let part = '';
  const lines = ALL_SETTINGS.flatMap(([name, setting]) => {
    const heading = setting.part === part ? [] : ['', `# --- ${setting.part} ---`];
    part = setting.part;
    const { default: standard, min, max, meaning } = setting;
    const shown = (value: unknown) => (typeof value === 'number' ? formatQuantity(value, unitOf(name)) : String(value));
    const range = min === undefined ? '' : `, ${shown(min)} to ${shown(max)}`;
    const value = FIRST[name] ?? shown(standard);
    // What stands behind a # is as it would be without it.
    return [...heading, `# ${meaning}${range}`, `${name in FIRST ? '' : '#'}${name}: ${value}`.trimEnd()];
  });
  const head = [
    '# The first of three nodes, each on a machine of its own: start it by `concord-node --config node.yaml`.',
    `# Each setting is a flag too (${flagOf('election_ms')}) and a variable (${variableOf('election_ms')}). Flags count before variables, variables before this file.`,
    '',
    "# Version of this file's format.",
    'version: 1',
  ];
  return `${[...head, ...lines].join('\n')}\n`;
}

describe('the settings of a node', () => {
  it('are listed in configs/README.md', () => {
    const page = pageWith('configs/README.md', 'settings', list());
    expect(page).to.equal(withPart(page, 'settings', list()));
  });

  it('stand in an example, which a node takes', () => {
    const file = join(projectRoot(), EXAMPLE);
    if (process.env['UPDATE'] === '1') writeFileSync(file, example());
    expect(readFileSync(file, 'utf8')).to.equal(example());
    expect(Object.keys(parse(example()))).to.deep.equal([
      'version',
      ...Object.keys(SETTINGS).filter((name) => name in FIRST),
    ]);
    expect(readConfig(['--config', file], '1')).to.deep.include({ id: 'n1', listen: '10.0.0.11:7101', join: [] });
  });

  it('have the defaults of the rooms that they are for', () => {
    const { election_ms, heartbeat_ms } = DEFAULT_RAFT_SETTINGS;
    const { flush_ms, lines_max, bytes_max } = CACHE_SETTINGS;
    const defaults = (...names: (keyof typeof SETTINGS)[]) => names.map((name) => (SETTINGS[name] as Setting).default);
    expect(defaults('election_ms', 'heartbeat_ms')).to.deep.equal([election_ms, heartbeat_ms]);
    expect(defaults('cache_flush_ms', 'cache_lines', 'cache_bytes')).to.deep.equal([flush_ms, lines_max, bytes_max]);
  });
});
