//! Generates what an actor needs for keys, messages and jobs.

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Expr, Ident, LitStr, Type};

use crate::{Method, name_of};

/// Generates `Actor::operation_options`.
pub(crate) fn options(settings: &[(Ident, Expr)], methods: &[&Method]) -> TokenStream {
    let settings = settings.iter().map(|(name, value)| quote!(options.#name = #value;));
    let jobs = methods.iter().filter(|method| method.is_job).map(|method| name_of(&method.signature.ident));
    let lenient =
        methods.iter().filter(|method| !method.is_strict).map(|method| name_of(&method.signature.ident));
    let timeouts = methods.iter().filter_map(|method| {
        let (name, timeout) = (name_of(&method.signature.ident), method.timeout.as_ref()?);
        Some(quote!(options.job_timeouts.insert(#name.into(), #timeout);))
    });
    let parameters = methods.iter().map(|method| {
        let each = method.parameters.iter().map(|(name, kind)| {
            let (name, has_sets) = (name_of(name), quote!(#kind).to_string().contains("Set <"));
            // An argument that is left out is null.
            quote!(::quark_actors::messages::Parameter {
                name: #name.into(),
                default: ::std::option::Option::Some("null".into()),
                has_sets: #has_sets,
            })
        });
        let name = name_of(&method.signature.ident);
        quote!((#name.into(), ::std::vec![#(#each),*]))
    });
    let sets = methods.iter().flat_map(|method| {
        let name = name_of(&method.signature.ident);
        let each = method.parameters.iter().enumerate();
        each.map(move |(position, (_, kind))| quote!((#name, #position) => ::quark_actors::__sets_in::<#kind>(_json),))
    });
    quote! {
        fn operation_options() -> ::quark_actors::messages::OperationOptions {
            let mut options = <::quark_actors::messages::OperationOptions as ::std::default::Default>::default();
            options.jobs = ::std::vec![#(#jobs.into()),*];
            options.lenient_jobs = ::std::vec![#(#lenient.into()),*];
            options.parameters = ::std::vec![#(#parameters),*];
            options.find_sets = ::std::option::Option::Some(|method, position, _json| match (method, position) {
                #(#sets)*
                _ => ::std::default::Default::default(),
            });
            #(#timeouts)*
            #(#settings)*
            options
        }
    }
}

/// Implements `Addressee`, with a type whose name can collide with none of the program's.
pub(crate) fn letters(this: &Type, actor_type: &LitStr, methods: &[&Method]) -> TokenStream {
    let letters = methods.iter().filter(|method| method.is_job || !method.is_interleaved).map(|method| {
        let (ident, documentation) = (&method.signature.ident, &method.documentation);
        let name = name_of(ident);
        let visibility = (!name.starts_with('_')).then(|| quote!(pub));
        let (names, types): (Vec<_>, Vec<_>) = method.parameters.iter().cloned().unzip();
        let texts = names.iter().map(name_of);
        quote! {
            #(#documentation)*
            #visibility fn #ident(&self, #(#names: #types),*) -> ::quark_actors::messages::Letter {
                ::quark_actors::messages::Letter::__with_names((#actor_type, self.0.clone()), #name, &[#(#texts),*], (#(#names,)*))
            }
        }
    });
    quote! {
        #[allow(dead_code, missing_docs, private_interfaces, unnameable_types, unreachable_pub)]
        const _: () = {
            pub struct __Letters(::quark_actors::Text);

            impl __Letters {
                #(#letters)*
            }

            impl ::quark_actors::messages::Addressee for #this {
                type Letters = __Letters;

                fn to(id: impl ::std::convert::Into<::quark_actors::Text>) -> __Letters {
                    __Letters(id.into())
                }
            }
        };
    }
}

/// Generates the methods of a typed reference that give its calls keys, unless the actor has methods of these names.
pub(crate) fn keys(methods: &[Method]) -> TokenStream {
    let is_free = |name: &str| methods.iter().all(|method| method.signature.ident != name);
    let given = is_free("idempotency_key").then(|| {
        quote! {
            /// Makes calls take effect once, however often they are made with this key.
            #[must_use]
            pub fn idempotency_key(self, key: impl ::std::convert::Into<::quark_actors::Text>) -> Self {
                Self(self.0.idempotency_key(key))
            }
        }
    });
    let made = is_free("retry").then(|| {
        quote! {
            /// Has Quark repeat calls after crashes and outages, so that each takes effect once.
            #[must_use]
            pub fn retry(self) -> Self {
                Self(self.0.retry())
            }
        }
    });
    quote!(#given #made)
}
