/** Runs the example shop on a cluster with users, with only the permissions that configs/README.md grants. */
import { join } from 'node:path';
import { expect } from 'chai';
import { projectRoot } from '../../mutations/project-files.js';
import { DRILL_COMMAND, permissionsOf, ShopProject } from '../../support/docs/shop-project.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';

describe('the example shop with its narrowest permissions', function () {
  this.timeout(180_000);

  it('passes its drill', async () => {
    await using secured = await CertifiedCluster.make({ flags: ['--faults'] });
    using project = new ShopProject();
    // A drill can kill only the nodes of a local cluster, which has no users.
    project.edit('- kill leader', '- partition leader', 'drill.yaml');
    const { code, output } = await project.run(`${DRILL_COMMAND} --connect ${secured.cluster.addresses.join()}`, {
      CONCORD_SECRET: await secured.createUser('admin', 'operate'),
      SHOP_SECRET: await secured.createUser('backoffice', permissionsOf('backoffice')),
    });
    expect(code, output).to.equal(0);
    expect(output).to.include('shop: passed');
  });

  it('turns a cart into an order', async () => {
    await using secured = await CertifiedCluster.make({ nodes: 1 });
    const { ORDERS, Shop } = await import(join(projectRoot(), 'configs/shop/shop.mjs'));
    const secret = await secured.createUser('storefront', permissionsOf('storefront'));
    const shop = new Shop(await secured.cluster.client({ secret }));
    await shop.addToCart('ada', { name: 'tea', price: 300 });
    expect(await shop.checkOut('ada')).to.include({ total: 300 });
    expect(await secured.operator.queue(ORDERS).counts()).to.include({ ready: 1 });
  });
});
