/** Tests how the `user` command shows a new secret. */
import { expect } from 'chai';
import { parseSecret } from '../../../../../protocol/secrets/secret.js';
import { renderText } from '../../../../../tui/commands/runtime/render.js';
import { replyRows } from '../../../../../tui/screen/view/output-rows.js';
import { rowText } from '../../../../../tui/screen/view/row.js';
import { createTheme } from '../../../../../tui/screen/view/theme.js';
import { okReply } from '../../../../support/tui/fake-cluster.js';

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
