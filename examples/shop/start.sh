# Starts the shop from the root of a built checkout. `npm run shop` runs this script.
set -e
gramme="node dist/bin/gramme.js"

$gramme status >/dev/null 2>&1 || $gramme dev --detach
$gramme import -b products --key sku --types cents:number,supply:number examples/shop/products.csv
exec node dist/examples/shop/main.js
