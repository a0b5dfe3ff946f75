/** Tests the `user` command: its grammar, the permissions that a grant revokes, and how it shows a new secret. */
import { expect } from 'chai';
import { formatPermissions, parsePermissions } from '../../../../../protocol/schema/primitives/permissions.js';
import { parseSecret } from '../../../../../protocol/secrets/secret.js';
import { findLostPermissions } from '../../../../../tui/commands/definitions/cluster/user-losses.js';
import { parseCommand } from '../../../../../tui/commands/parser/parse.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';
import { TuiDriver } from '../../../../support/tui/tui-driver.js';

const theme = createTheme({ ascii: false, colour: false });
const userSecret = `resizer@concord/${'k'.repeat(43)}`;
const userResult = { user: 'resizer', may: 'write queue=jobs*', secrets: 1, secret: userSecret };

describe('`user` command', () => {
  it('shows a secret untruncated, even on a narrow screen', () => {
    const rows = replyRows(okReply('user resizer write queue=jobs*', userResult, { ms: 2 }), 70, theme);
    const lines = rows.map((row) => rowText(row, theme).trim());
    expect(lines).to.include(userSecret);
    expect(parseSecret(userSecret)?.user).to.equal('resizer');
  });

  it('prints a new secret after a colon in plain output', () => {
    const text = (overrides: typeof userResult | { secret: null }) =>
      renderText(okReply('user resizer secret', { ...userResult, ...overrides }), 'user');
    expect(text(userResult)).to.equal(`resizer may write queue=jobs*\nits secret, shown once: ${userSecret}`);
    expect(text({ secret: null })).to.equal('resizer may write queue=jobs*');
  });
});

function permissionsOf(text: string) {
  const permissions = parsePermissions(text.split(' '));
  return typeof permissions === 'string' ? expect.fail(permissions) : permissions;
}

describe('the permissions in a `user` command', () => {
  for (const text of ['produce queue=a*', 'consume queue=a produce queue=b', 'monitor', 'monitor read key=a'])
    it(`accept \`${text}\``, () => {
      const [action, ...what] = text.split(' ');
      expect(parseCommand(`user ann ${text}`).arguments).to.deep.include({ action, ...(what.length > 0 && { what }) });
      expect(formatPermissions(permissionsOf(text))).to.equal(text);
    });

  for (const [text, message] of Object.entries({
    'produce all': 'invalid target all of the permission `produce`: expected queue=name',
    'consume key=a': 'invalid target key=a of the permission `consume`: expected queue=name',
    'read all produce': 'the permission `produce` needs a target, such as `produce queue=jobs*`',
    'monitor queue=a': 'the permission `monitor` applies to the whole cluster, and takes no target',
  }))
    it(`explain the mistake in \`${text}\``, () => expect(parsePermissions(text.split(' '))).to.equal(message));
});

describe('a grant to an existing user', () => {
  const CASES = [
    ['write queue=a* read key=b backup', 'backup read key=b write queue=a*', ''],
    ['produce queue=a* consume queue=a? read queue=ab', 'write queue=a*', ''],
    ['monitor read file=a', 'read all', ''],
    ['write all backup monitor', 'operate', ''],
    ['write queue=a read key=b', 'read key=b key=c', 'write queue=a'],
    ['write queue=a', 'read queue=a produce queue=a consume queue=a', 'write queue=a'],
    ['produce queue=a', 'consume queue=a read all', 'produce queue=a'],
    ['read key=a*', 'read key=a? file=a*', 'read key=a*'],
    ['read all', 'monitor read key=*', 'read all'],
    ['operate backup', 'write all', 'operate backup'],
  ] as const;
  for (const [current, granted, lost] of CASES)
    it(`of \`${granted}\` revokes ${lost ? `\`${lost}\`` : 'nothing'} from \`${current}\``, () => {
      expect(formatPermissions(findLostPermissions(permissionsOf(current), permissionsOf(granted)))).to.equal(lost);
    });
});

describe('a `user` command in the TUI that would take something away', () => {
  it('asks with the loss, and runs with --yes after the answer yes', async () => {
    const driver = await new TuiDriver().type('user ann forget', '\r');
    expect(driver.state.question?.text).to.equal('user ann forget: it locks out app');
    await driver.type('y', '\r');
    expect(driver.executedLines).to.deep.equal(['user ann forget', 'user --yes ann forget']);
  });

  it('does not run again after the answer no', async () => {
    const driver = await new TuiDriver().type('user ann forget', '\r', 'n', '\r');
    expect([driver.executedLines, driver.state.question]).to.deep.equal([['user ann forget'], null]);
  });
});
