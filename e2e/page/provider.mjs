// An OpenID Connect provider on loopback, at the port PORT. Any name and password sign in. POST /rotate replaces its signing key.
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { createServer } from 'node:http';
import Provider from 'oidc-provider';

const issuer = `http://127.0.0.1:${process.env.PORT}`;
const client = (id, grant) => ({ client_id: id, client_secret: 'a secret+/', grant_types: [grant], response_types: [], redirect_uris: [] });

function createProvider() {
  const key = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' });
  const provider = new Provider(issuer, {
    clients: [client('sheaf', 'urn:ietf:params:oauth:grant-type:device_code'), client('ci', 'client_credentials'), client('other', 'client_credentials')],
    jwks: { keys: [{ ...key, kid: randomUUID() }] },
    claims: { email: ['email', 'email_verified'], groups: ['groups'] },
    findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, email: `${id}@example.com`, email_verified: true, groups: ['staff', id === 'ada' ? 'lab' : 'sales'] }) }),
    features: {
      deviceFlow: { enabled: true },
      clientCredentials: { enabled: true },
      // A client gets a JWT for the audience that it names as its resource.
      resourceIndicators: { getResourceServerInfo: (_, audience) => ({ scope: '', audience, accessTokenFormat: 'jwt' }) },
    },
    ttl: { ClientCredentials: (ctx) => Number(ctx.get('X-TTL')) },
  });
  provider.use(async (ctx, next) => {
    ctx.set('Content-Security-Policy', "style-src 'unsafe-inline'"); // its pages would load a font from another host
    await next();
    if (ctx.body?.device_code) ctx.body.interval = 1;
  });
  return provider.callback();
}

let serve = createProvider();
createServer((request, response) => {
  if (request.url !== '/rotate') return void serve(request, response);
  serve = createProvider();
  response.end();
}).listen(Number(process.env.PORT), '127.0.0.1', () => console.log('listening'));
