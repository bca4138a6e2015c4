// Keeps a copy of the pages, for when their host cannot be reached. `FILES` are their names.

const OURS = ['./', ...FILES].map((name) => new URL(name, location).href);
const copies = () => caches.open(`beachdb ${registration.scope}`);

oninstall = (event) => event.waitUntil(copies().then((cache) => Promise.allSettled(OURS.map((it) => cache.add(it)))).then(() => skipWaiting()));

onfetch = (event) => {
  const address = event.request.url.split(/[?#]/)[0];
  if (!OURS.includes(address)) return;
  event.respondWith(fetch(event.request).then((answer) => {
    const copy = answer.clone();
    if (answer.ok) event.waitUntil(copies().then((cache) => cache.put(address, copy)));
    return answer;
  }, async () => await (await copies()).match(address) ?? Response.error()));
};
