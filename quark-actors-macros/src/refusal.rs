//! Implements `Refusal`. For an enum, that includes where serde puts the name of a variant.

use proc_macro2::TokenStream;
use quote::quote;
use syn::punctuated::Punctuated;
use syn::{Attribute, Data, DeriveInput, Meta, Token};

use crate::name_of;

pub(crate) fn expand(input: &DeriveInput) -> TokenStream {
    let DeriveInput { ident, generics, data, attrs, .. } = input;
    let (parameters, arguments, bounds) = generics.split_for_impl();
    let (some, none) = (quote!(::std::option::Option::Some), quote!(::std::option::Option::None));
    let naming = if let Data::Enum(data) = data {
        let tags = ["tag", "content"].map(|name| match serde_option(attrs, name) {
            Some(Meta::NameValue(syn::MetaNameValue { value, .. })) => quote!(#some(#value)),
            _ => none.clone(),
        });
        let is_untagged = |attributes| serde_option(attributes, "untagged").is_some();
        let untagged =
            data.variants.iter().filter(|variant| is_untagged(attrs) || is_untagged(&variant.attrs));
        let untagged = untagged.map(|variant| {
            let (variant, name) = (&variant.ident, name_of(&variant.ident));
            quote!(if let Self::#variant { .. } = self { return #some(#name); })
        });
        quote! {
            const NAME: ::std::option::Option<&'static str> = #none;
            const __TAGS: [::std::option::Option<&'static str>; 2] = [#(#tags),*];

            #[allow(irrefutable_let_patterns)]
            fn __untagged_name(&self) -> ::std::option::Option<&'static str> {
                #(#untagged)*
                #none
            }
        }
    } else {
        let name = name_of(ident);
        quote!(const NAME: ::std::option::Option<&'static str> = #some(#name);)
    };
    quote! {
        impl #parameters ::quark_actors::Refusal for #ident #arguments #bounds {
            #naming
        }

        impl #parameters ::std::convert::From<#ident #arguments> for ::quark_actors::Error #bounds {
            fn from(refusal: #ident #arguments) -> Self {
                ::quark_actors::Refusal::to_error(&refusal)
            }
        }
    }
}

/// Returns the option with this name within `#[serde(…)]`.
fn serde_option(attributes: &[Attribute], name: &str) -> Option<Meta> {
    attributes
        .iter()
        .filter(|attribute| attribute.path().is_ident("serde"))
        .filter_map(|attribute| {
            attribute.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).ok()
        })
        .flatten()
        .find(|option| option.path().is_ident(name))
}
