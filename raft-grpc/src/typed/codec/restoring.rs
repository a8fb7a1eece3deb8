//! A deserializer around another one, which puts the noted `Some`s around each null again.
//!
//! It acts in the visitor, which sees each null once. So it also works where serde first reads a
//! value into a buffer, as under `flatten`, `tag` and `untagged`: that buffer keeps a `Some`.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::vec::IntoIter;

use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

const MISCOUNTED: &str = "it has another number of nulls than the snapshot says";

/// The start of a list of two items, whose first is a byte string with a length of eight bytes.
const PAIR_HEAD: [u8; 2] = [0x82, 0x5b];

/// A value that is read from a pair: the counts of its `Some`s, and its CBOR. The counts can only
/// come through the input, because ciborium takes no seed.
pub(super) struct Restored<T>(pub(super) T);

/// What must precede the CBOR of a value in the input of [`Restored`].
pub(super) fn prefix(counts: &[u8]) -> Vec<u8> {
    [&PAIR_HEAD[..], &(counts.len() as u64).to_be_bytes(), counts].concat()
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Restored<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_tuple(2, Pair(PhantomData))
    }
}

struct Pair<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Pair<T> {
    type Value = Restored<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("counts and a value")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<Restored<T>, A::Error> {
        let counts: Vec<u8> = pair.next_element()?.unwrap_or_default();
        let counts = RefCell::new(counts.into_iter());
        let value = pair.next_element_seed(Restoring { inner: self.0, counts: &counts })?;

        match value {
            Some(value) if counts.borrow().len() == 0 => Ok(Restored(value)),
            _ => Err(A::Error::custom(MISCOUNTED)),
        }
    }
}

/// Any part of serde's machinery. It wraps each part that it hands on.
struct Restoring<'a, T> {
    inner: T,
    /// For each null that is yet to come, the number of `Some`s around it.
    counts: &'a RefCell<IntoIter<u8>>,
}

impl<'a, T> Restoring<'a, T> {
    const fn wrap<U>(&self, inner: U) -> Restoring<'a, U> {
        Restoring { inner, counts: self.counts }
    }

    fn next_count<E: de::Error>(&self) -> Result<u8, E> {
        self.counts.borrow_mut().next().ok_or_else(|| E::custom(MISCOUNTED))
    }
}

macro_rules! forward_scalars {
    ($($method:ident($type:ty))*) => {$(
        fn $method<E: de::Error>(self, value: $type) -> Result<V::Value, E> {
            self.inner.$method(value)
        }
    )*};
}

macro_rules! forward_contents {
    ($($method:ident($access:ident))*) => {$(
        fn $method<A: $access<'de>>(self, content: A) -> Result<V::Value, A::Error> {
            let content = self.wrap(content);
            self.inner.$method(content)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Restoring<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_none<E: de::Error>(self) -> Result<V::Value, E> {
        let Some(somes) = self.next_count::<E>()?.checked_sub(1) else {
            return self.inner.visit_none();
        };

        self.inner.visit_some(Null { somes }).map_err(|why| {
            E::custom(format_args!(
                "{why}, in a `Some` around a null. If a `deserialize_with` adds that `Some` by \
                 itself, let a `serialize_with` leave it out"
            ))
        })
    }

    /// ciborium calls this only for a type that has asked for a unit, and so is no `Option`.
    fn visit_unit<E: de::Error>(self) -> Result<V::Value, E> {
        self.next_count::<E>()?;
        self.inner.visit_unit()
    }

    forward_scalars! {
        visit_bool(bool) visit_char(char) visit_f32(f32) visit_f64(f64)
        visit_i8(i8) visit_i16(i16) visit_i32(i32) visit_i64(i64) visit_i128(i128)
        visit_u8(u8) visit_u16(u16) visit_u32(u32) visit_u64(u64) visit_u128(u128)
        visit_str(&str) visit_borrowed_str(&'de str) visit_string(String)
        visit_bytes(&[u8]) visit_borrowed_bytes(&'de [u8]) visit_byte_buf(Vec<u8>)
    }

    forward_contents! {
        visit_some(Deserializer) visit_newtype_struct(Deserializer)
        visit_seq(SeqAccess) visit_map(MapAccess) visit_enum(EnumAccess)
    }
}

macro_rules! forward_requests {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($argument: $type,)*
            visitor: V,
        ) -> Result<V::Value, Self::Error> {
            let visitor = self.wrap(visitor);
            self.inner.$method($($argument,)* visitor)
        }
    )*};
}

type Name = &'static str;
type Names = &'static [Name];

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Restoring<'_, D> {
    type Error = D::Error;

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }

    forward_requests! {
        deserialize_any() deserialize_ignored_any() deserialize_identifier()
        deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_option() deserialize_unit() deserialize_seq() deserialize_map()
        deserialize_unit_struct(name: Name) deserialize_newtype_struct(name: Name)
        deserialize_tuple(length: usize) deserialize_tuple_struct(name: Name, length: usize)
        deserialize_struct(name: Name, fields: Names) deserialize_enum(name: Name, variants: Names)
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Restoring<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<S::Value, D::Error> {
        let from = self.wrap(from);
        self.inner.deserialize(from)
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(self.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(self.wrap(seed))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(self.wrap(seed))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'a, 'de, A: EnumAccess<'de>> EnumAccess<'de> for Restoring<'a, A> {
    type Error = A::Error;
    type Variant = Restoring<'a, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), A::Error> {
        let seed = self.wrap(seed);
        let (name, content) = self.inner.variant_seed(seed)?;
        Ok((name, Restoring { inner: content, counts: self.counts }))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Restoring<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        let seed = self.wrap(seed);
        self.inner.newtype_variant_seed(seed)
    }

    forward_requests! { tuple_variant(length: usize) struct_variant(fields: Names) }
}

/// A null inside so many further `Some`s.
struct Null {
    somes: u8,
}

impl<'de> Deserializer<'de> for Null {
    type Error = de::value::Error;

    /// `Option`, `()` and a JSON value all take a unit for their null.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Self::Error> {
        match self.somes.checked_sub(1) {
            Some(somes) => visitor.visit_some(Self { somes }),
            None => visitor.visit_unit(),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: Name,
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        visitor.visit_newtype_struct(self)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
