// The service Prices. It takes its settings from the environment, and runs until SIGTERM.
#include <quark_protobuf.hpp>

#include "shop.pb.h"

static quark::Result<shop::Price> quote(const shop::Item &item, quark::Request &request) {
    if (item.name() != "tea") return quark::Error::of_handler(QUARK_CODE_NOT_FOUND, "we have no " + item.name());
    const quark::OwnSilo silo = request.silo();
    const quark::protobuf::Stub carts(silo, "shop.Carts");
    const auto discount = carts.try_call<shop::Discount>("GetDiscount", item, item.customer());
    if (!discount) return quark::Error::of_handler(QUARK_CODE_UNAVAILABLE, discount.error().message());
    shop::Price price;
    price.set_cents(400 * (100 - discount->percent()) / 100);
    return price;
}

int main() {
    quark::Config config;
    quark::protobuf::Service("shop.Prices").method<shop::Item, shop::Price>("Quote", quote).add_to(config);
    return quark::run_worker(config);
}
